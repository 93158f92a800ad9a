package lostmail

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/offsite/restore"
	"pillarbox/objstore"
)

// MaxFound bounds the result of a search.
const MaxFound = 10_000

// Query selects messages. Each word of a text must occur in its field, in any case.
type Query struct {
	Subject, From, Folder string
	merge.Period          // of the deletion; a message in a backup was deleted between that backup and the next

	TrashOnly bool
	SameOwner bool // the earlier accounts of this name belong to the same person
}

func contains(field, words string) bool {
	field = strings.ToLower(field)
	return !slices.ContainsFunc(strings.Fields(strings.ToLower(words)), func(word string) bool { return !strings.Contains(field, word) })
}

// Found is the result of a search.
type Found struct {
	Messages []Message // the most recently deleted first
	Backups  int       // how many were searched
	Gaps     []string  // what was not searched, and why

	Removed    bool // the account does not exist
	OtherOwner bool // some backups were left out for lack of Query.SameOwner
}

type search struct {
	Query
	Found
	home       string
	seen       map[string]bool // the keys of the messages that the trash or a newer backup has
	unreadable int
	tooMany    bool
}

// Search fails only if it cannot read the trash. Found.Gaps has all other failures.
func (a Account) Search(ctx context.Context, q Query) (Found, error) {
	s := &search{Query: q, home: a.Trash.Path, seen: map[string]bool{}}
	exists, err := a.exists(ctx)
	if err != nil {
		return Found{}, err
	}
	s.Removed = !exists
	if err := s.inTrash(ctx, a.Trash); err != nil {
		return Found{}, err
	}
	if !q.TrashOnly {
		s.inBackups(ctx, a)
	}
	if s.unreadable > 0 {
		s.gap("%s no readable header, and can be found only without a subject and a sender", plural.Count(s.unreadable, "message has", "messages have"))
	}
	if s.tooMany {
		s.gap("the search stopped at %d messages; narrow it", MaxFound)
	}
	return s.Found, context.Cause(ctx)
}

func (s *search) folderName(dir string) string {
	if dir == s.home { // it is the Maildir
		return "INBOX"
	}
	return FolderName(dir)
}

func (s *search) gap(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.Gaps, text) {
		s.Gaps = append(s.Gaps, text)
	}
}

func (s *search) add(m Message) {
	switch needsHeader := strings.TrimSpace(s.Subject+s.From) != ""; {
	case !contains(m.Folder, s.Folder):
	case needsHeader && m.Problem != "":
		s.unreadable++
	case !contains(m.Subject, s.Subject) || !contains(m.From, s.From):
	case len(s.Messages) == MaxFound:
		s.tooMany = true
	default:
		s.Messages = append(s.Messages, m)
	}
}

func (s *search) inTrash(ctx context.Context, m *trash.Mount) error {
	items, err := m.List(ctx, merge.Period{}, false)
	if err != nil && !errors.Is(err, objstore.NotFound) {
		return err
	}
	type entry struct {
		Message
		item merge.Item
	}
	var entries []*entry
	for _, it := range slices.Backward(items) {
		if f := it.File(); f.IsMessage() || f.IsSdboxMessage() {
			found := Message{Folder: s.folderName(it.Folder), Size: it.Size, Received: time.Unix(0, f.Attr.Mtime), Deleted: it.Deleted, entry: f.TrashID, key: f.Key()}
			entries = append(entries, &entry{found, it})
		}
	}
	isSelected := func(e *entry) bool { return s.Includes(e.Deleted.UnixNano()) && contains(e.Folder, s.Folder) }
	mailmerge.InParallel(entries, func(e *entry) {
		if e.item.File().IsSdboxMessage() {
			e.readSdbox(ctx, e.item)
		} else if isSelected(e) {
			described := []merge.Item{e.item}
			merge.ReadHeaders(ctx, described)
			e.From, e.Subject, e.Problem = described[0].From, described[0].Subject, described[0].Error
		}
	})
	for _, e := range entries {
		s.seen[e.key] = true
		if isSelected(e) {
			s.add(e.Message)
		}
	}
	return nil
}

// readSdbox also sets the key that the message has in a backup.
func (m *Message) readSdbox(ctx context.Context, it merge.Item) {
	if guid, err := trash.SdboxGUID(ctx, it.File().Offer()); err == nil && guid != "" {
		m.key = filepath.Dir(it.Folder) + "/" + doveadm.Row{GUID: guid}.IndexGUID()
	}
	var err error
	if m.From, m.Subject, err = it.File().SdboxHeader(ctx); err != nil {
		m.Problem = err.Error()
	}
}

// inBackups goes back in time, so that it finds each message in the last backup before its deletion.
func (s *search) inBackups(ctx context.Context, a Account) {
	backups, _, err := a.openBackups(ctx)
	switch {
	case err != nil:
		s.gap("the backups were not searched: %s", terminal.OneLine(err))
		return
	case backups == nil:
		s.gap("only the trash was searched, because " + noBackups)
		return
	}
	next := time.Now()
	for i, t := range slices.Backward(backups.Times) {
		if next.Before(s.Since) || s.tooMany || ctx.Err() != nil {
			return
		}
		a.Progress(int64(len(backups.Times)-1-i), int64(len(backups.Times)))
		s.inBackup(ctx, backups, t)
		next = t
	}
}

func (s *search) inBackup(ctx context.Context, backups *restore.MissingMail, t time.Time) {
	inPeriod := s.Until.IsZero() || !t.After(s.Until)
	var keys []string
	missing, err := backups.In(ctx, t, restore.MissingQuery{SameOwner: s.SameOwner, Wants: func(key string) bool {
		keys = append(keys, key)
		return inPeriod && !s.seen[key]
	}})
	stamp := t.UTC().Format(time.RFC3339)
	if err != nil {
		s.gap("the backup of %s was not searched: %s", stamp, terminal.OneLine(err))
		return
	}
	s.Backups++
	switch {
	case missing.RenamedTo != "" && !missing.Exists:
		s.gap("an account of this name was renamed to %q; search under that name", missing.RenamedTo)
	case missing.Foreign && !s.SameOwner:
		s.OtherOwner = true
		s.gap("some backups have an earlier account of this name, which may be another person's")
	case missing.Unlisted != "":
		s.gap("a backup was not searched completely: %s", missing.Unlisted)
	}
	slices.SortStableFunc(missing.Messages, func(a, b restore.MissingMessage) int { return b.Received.Compare(a.Received) })
	for _, m := range missing.Messages {
		s.add(Message{Folder: s.folderName(m.Folder), From: m.From, Subject: m.Subject, Problem: m.Error, Size: m.Size, Received: m.Received, Backup: t, key: m.Key})
	}
	for _, key := range keys {
		s.seen[key] = true
	}
}
