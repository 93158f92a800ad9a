package mailexport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/mailserver/doveadm"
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

	links      map[string]string // the result of LinkOf, by folder
	unreadable int               // messages since the last one that Dovecot could read
}

func (s *served) folders(ctx context.Context) (folders []*folder, _ error) {
	shown, err := s.user.Folders(ctx, s.only)
	if err != nil {
		return nil, err
	}
	for _, f := range shown {
		if _, known := s.links[f.Name]; !known {
			if s.links[f.Name], err = s.user.LinkOf(ctx, f.Name); err != nil {
				return nil, err
			}
		}
		if s.links[f.Name] == "" {
			folders = append(folders, &folder{id: f.Name, levels: f.Levels, stamp: fmt.Sprint(f.State)})
		}
	}
	return folders, nil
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

func (s *served) read(ctx context.Context, entries []entry, to sink) (gone []entry, _ error) {
	waiting := map[uint32]entry{}
	for _, e := range entries {
		waiting[e.uid] = e
	}
	err := s.user.Fetch(ctx, entries[0].folder, slices.Sorted(maps.Keys(waiting)), func(fetched doveadm.Fetched) error {
		e, wanted := waiting[fetched.UID]
		if !wanted || fetched.Err == nil && e.key != fetched.GUID { // the folder is another one of that name
			return nil
		}
		delete(waiting, e.uid)
		if fetched.Err != nil {
			return s.fail(e, fetched.Err, to)
		}
		s.unreadable = 0
		m := messageWith(fetched.Flags, fetched.Received)
		m.text = fetched.Text
		return to.write(m)
	})
	return slices.Collect(maps.Values(waiting)), err
}

func (s *served) fail(e entry, cause error, to sink) error {
	if s.unreadable >= maxUnreadable {
		return fmt.Errorf("none of %d messages in a row can be read in Dovecot: %w", s.unreadable, cause)
	}
	s.unreadable++
	to.fail(fmt.Sprintf("%s, folder %s, UID %d", s.user.User, e.folder, e.uid), cause)
	return nil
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
