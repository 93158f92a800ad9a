package doveadm

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
)

// maxListings limits how often List lists one account.
const maxListings = 20

// Listing has the contents of a live dbox.
type Listing struct {
	Folders  []Row
	Messages []Row
}

// messageID identifies a message in one folder. A move gives it another.
type messageID struct {
	folderGUID string
	uid        int64
}

// pass is one run of 'doveadm fetch', with the state of the folders before and after it.
type pass struct {
	before, after []Row
	messages      []Row
}

// List lists the wanted folders of a dbox, and each message that is in one of them throughout the call.
// A message that the user moves meanwhile may appear once for each of its folders, unless its IndexGUID is counted.
//
// Doveadm lists one folder after another, so it misses a message that moves to an earlier folder.
// That move assigns a UID. A pass is complete once the messages with the UIDs that were assigned during it are known.
func (d Runner) List(ctx context.Context, wanted func(folder string) bool, counted map[string]bool) (Listing, error) {
	var previous *pass
	seen := map[messageID]Row{}
	for range maxListings {
		latest, err := d.runPass(ctx, wanted)
		if err != nil {
			return Listing{}, err
		} else if latest == nil {
			continue
		}
		for _, m := range latest.messages {
			seen[idOf(m)] = m
		}
		for _, p := range []*pass{latest, previous} {
			if messages, ok := p.complete(seen, counted); ok {
				return Listing{p.after, messages}, nil
			}
		}
		previous = latest
	}
	return Listing{}, errors.New("the user keeps moving mail or changing folders; repeat the command later")
}

func idOf(m Row) messageID {
	uid, _ := m.UID.Int64() // the JSON decoder has checked it
	return messageID{m.FolderGUID, uid}
}

// runPass returns nil if a folder was created, renamed or deleted meanwhile. Doveadm then skips it, or fails.
func (d Runner) runPass(ctx context.Context, wanted func(folder string) bool) (*pass, error) {
	times, err := d.folderTimes()
	if err != nil {
		return nil, err
	}
	var p pass
	if p.before, err = d.Status(ctx, "guid uidnext", wanted); err == nil {
		p.messages, err = d.Run(ctx, "fetch", "mailbox mailbox-guid uid guid", "all")
	}
	if err == nil {
		p.after, err = d.Status(ctx, "guid uidnext", wanted)
	}
	if now, err := d.folderTimes(); err != nil || !maps.Equal(times, now) {
		return nil, err
	}
	return &p, err
}

// folderTimes returns the mtime of each directory that can have folders, by path.
func (d Runner) folderTimes() (map[string]int64, error) {
	times := map[string]int64{}
	return times, filepath.WalkDir(filepath.Join(d.top(), maildir.DboxFolders)+"/", func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			if e.Name() == maildir.DboxMails {
				return filepath.SkipDir
			}
			var info fs.FileInfo
			if info, err = e.Info(); err == nil {
				times[path] = info.ModTime().UnixNano()
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // the mtime of its parent shows that
			return nil
		}
		return err
	})
}

// complete returns the messages of a pass, with those that have got their UIDs during it.
// It fails if one of the latter is unknown or counted. P may be nil.
func (p *pass) complete(seen map[messageID]Row, counted map[string]bool) (messages []Row, ok bool) {
	if p == nil || !slices.EqualFunc(p.before, p.after, func(b, a Row) bool { return b.Folder == a.Folder && b.GUID == a.GUID }) {
		return nil, false
	}
	added := map[messageID]bool{}
	for i, folder := range p.after {
		uid, errBefore := p.before[i].UIDNext.Int64()
		end, errAfter := folder.UIDNext.Int64()
		if errBefore != nil || errAfter != nil || uid > end {
			return nil, false
		}
		for ; uid < end; uid++ {
			m, known := seen[messageID{folder.GUID, uid}]
			if !known || counted[m.IndexGUID()] {
				return nil, false
			}
			m.Folder = folder.Folder // it may have been renamed since
			messages, added[idOf(m)] = append(messages, m), true
		}
	}
	return append(slices.DeleteFunc(slices.Clone(p.messages), func(m Row) bool { return added[idOf(m)] }), messages...), true
}
