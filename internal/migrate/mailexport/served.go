package mailexport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/migrate/mailimport"
)

// maxUnreadable ends an export when Dovecot fails on message after message, as it does without their key.
const maxUnreadable = 20

// flagLetters has IMAP's flags in the order of their letters in a Maildir.
var flagLetters = []struct{ flag, letter string }{
	{`\Draft`, "D"}, {`\Flagged`, "F"}, {`\Answered`, "R"}, {`\Seen`, "S"}, {`\Deleted`, "T"},
}

// served reads a mailbox through doveadm. The texts pass through a pipe, so no decrypted copy reaches a disk.
type served struct {
	user *doveadm.User
	only []string // the levels of the selected folder

	unreadable int // messages since the last one that Dovecot could read
}

// folders tries again after an error, because the user may have removed a folder between two commands.
func (s *served) folders(ctx context.Context) (folders []*folder, err error) {
	for range 3 {
		if folders, _, err = s.status(ctx); err == nil {
			break
		}
	}
	return folders, err
}

// status also returns the number of messages, by the folders' IDs.
func (s *served) status(ctx context.Context) (folders []*folder, counts map[string]int64, _ error) {
	shown, err := s.user.Folders(ctx)
	if err != nil {
		return nil, nil, err
	}
	var names []string
	for _, f := range shown {
		if isBelow(f.Levels, s.only) {
			folders, names = append(folders, &folder{id: f.Name, levels: f.Levels}), append(names, f.Name)
		}
	}
	states, err := s.user.FolderStates(ctx, names)
	if err != nil {
		return nil, nil, err
	}
	counts = map[string]int64{}
	for _, f := range folders {
		f.stamp, counts[f.id] = fmt.Sprint(states[f.id]), states[f.id].Count()
	}
	return folders, counts, nil
}

// messages asks for no size, which would make Dovecot decrypt each text.
func (s *served) messages(ctx context.Context, f *folder, _ []entry) (entries []entry, err error) {
	var rows []doveadm.Row
	for range 3 { // doveadm fails if a message is expunged under its hands
		if rows, err = s.user.Run(ctx, "fetch", "mailbox uid guid date.received.unixtime", "mailbox", f.id); err == nil {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		uid, errUID := r.UID.Int64()
		arrival, errArrival := r.Received.Int64()
		if err := errors.Join(errUID, errArrival); err != nil {
			return nil, fmt.Errorf("doveadm fetch in the folder %q: %w", f.id, err)
		}
		if r.Folder == f.id { // the name may be a pattern
			entries = append(entries, entry{slot: slot{folder: f.id, uid: uint32(uid), identity: identity{r.GUID, appearance{arrival: arrival}}}})
		}
	}
	return entries, nil
}

// read continues after an error with the next message alone, to learn whether that is the cause.
func (s *served) read(ctx context.Context, entries []entry, to sink) (gone []entry, _ error) {
	entries = slices.SortedFunc(slices.Values(entries), func(a, b entry) int { return int(int64(a.uid) - int64(b.uid)) })
	for alone := false; len(entries) > 0; {
		batch := entries
		if alone {
			batch = entries[:1]
		}
		rest, failure, err := s.fetch(ctx, batch, to)
		if err != nil {
			return nil, err
		}
		entries = entries[len(batch):]
		switch {
		case failure == nil:
			gone, alone = append(gone, rest...), false
		case !alone:
			entries, alone = rest, true
		case s.unreadable >= maxUnreadable:
			return nil, fmt.Errorf("none of %d messages in a row can be read in Dovecot: %w", s.unreadable, failure)
		default:
			for _, e := range rest {
				to.fail(s.describe(e), failure)
				s.unreadable++
			}
		}
	}
	return gone, nil
}

func (s *served) describe(e entry) string {
	return fmt.Sprintf("%s, folder %s, UID %d", s.user.User, e.folder, e.uid)
}

// fetch returns the messages that the sink has not got, and the failure of doveadm apart from errors that end the export.
func (s *served) fetch(ctx context.Context, entries []entry, to sink) (rest []entry, failure, err error) {
	var uids []uint32
	waiting := map[uint32]entry{}
	for _, e := range entries {
		uids, waiting[e.uid] = append(uids, e.uid), e
	}
	// If doveadm cannot read a text, it goes on with the next message, whose output then looks like that text.
	// So a message counts only once the next one begins in the right place, or doveadm succeeds.
	var held *message
	var heldUID uint32
	release := func() error {
		if held == nil {
			return nil
		}
		m := held
		held, s.unreadable = nil, 0
		delete(waiting, heldUID)
		return to.write(m)
	}
	var buffer bytes.Buffer
	failure = s.user.Fetch(ctx, entries[0].folder, uids, func(m doveadm.Message, text io.Reader) error {
		if err = release(); err != nil {
			return err
		}
		e, wanted := waiting[m.UID]
		if !wanted || e.key != m.GUID { // the folder is another one of that name
			return nil
		} else if m.Size > mailimport.MaxExportedSize {
			return fmt.Errorf("it has more than %d bytes", int64(mailimport.MaxExportedSize))
		}
		buffer.Reset()
		if _, err := buffer.ReadFrom(text); err != nil {
			return err
		}
		held, heldUID = messageWith(m.Flags, m.Received), m.UID
		held.text = buffer.Bytes()
		return nil
	})
	if failure == nil {
		err = release()
	}
	for _, e := range entries {
		if _, missing := waiting[e.uid]; missing {
			rest = append(rest, e)
		}
	}
	return rest, failure, errors.Join(err, context.Cause(ctx))
}

func messageWith(flags []string, arrival time.Time) *message {
	m := &message{arrival: arrival}
	for _, f := range flagLetters {
		if slices.Contains(flags, f.flag) {
			m.flags += f.letter
		}
	}
	m.keywords = slices.DeleteFunc(slices.Clone(flags), func(flag string) bool { return strings.HasPrefix(flag, `\`) })
	return m
}
