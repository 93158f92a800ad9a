package doveadm

import (
	"context"
	"errors"
	"slices"
)

// maxListings limits how often Messages lists one account.
const maxListings = 20

// messageID identifies a message in one folder. A move gives it another.
type messageID struct {
	folderGUID string
	uid        int64
}

// Messages lists the user's messages. It includes each one that is in a wanted folder throughout the call.
// A message that the user moves meanwhile may appear once for each of its folders.
//
// Doveadm lists one folder after another, so it misses a message that moves to an earlier folder.
// That move assigns a UID. The list is complete once it has all UIDs that were assigned during one listing.
func (d Runner) Messages(ctx context.Context, wanted func(folder string) bool) (all []Row, _ error) {
	first, err := d.Status(ctx, "guid uidnext", wanted)
	if err != nil {
		return nil, err
	}
	states, seen := [][]Row{first}, map[messageID]bool{}
	for i := range maxListings {
		rows, err := d.Run(ctx, "fetch", "mailbox mailbox-guid uid guid", "all")
		if err != nil {
			return nil, err
		}
		for _, m := range rows {
			uid, err := m.UID.Int64()
			if err != nil {
				return nil, err
			}
			if id := (messageID{m.FolderGUID, uid}); !seen[id] {
				all, seen[id] = append(all, m), true
			}
		}
		after, err := d.Status(ctx, "guid uidnext", wanted)
		if err != nil {
			return nil, err
		}
		if states = append(states, after); hasNewUIDs(seen, states[i], after) || i > 0 && hasNewUIDs(seen, states[i-1], states[i]) {
			return all, nil
		}
	}
	return nil, errors.New("the user keeps moving mail or changing folders; repeat the command later")
}

// hasNewUIDs reports whether two states have the same folders, and each UID between them was seen.
func hasNewUIDs(seen map[messageID]bool, before, after []Row) bool {
	return slices.EqualFunc(before, after, func(b, a Row) bool {
		uid, errBefore := b.UIDNext.Int64()
		end, errAfter := a.UIDNext.Int64()
		for uid < end && seen[messageID{a.GUID, uid}] {
			uid++
		}
		return errBefore == nil && errAfter == nil && b.Folder == a.Folder && b.GUID == a.GUID && uid == end
	})
}
