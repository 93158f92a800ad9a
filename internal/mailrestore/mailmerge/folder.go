// Package mailmerge has the rules by which mail returns to an account that a mail server may be using.
// A Source offers files, and a Target receives them. The trash, backups and rescues share these rules:
//
//   - SameOwner decides whether an earlier account and a live one belong to one person.
//   - An Inventory finds the messages that the account has, and a Comparer verifies that they are intact.
//   - CheckRoom and CheckEncryption decide whether an account may receive mail.
//   - A Folder creates itself, translates keywords, and adds messages in batches with new UIDs.
package mailmerge

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

const (
	maxUIDList = 1 << 30
	// recountSize is the size of maildir.QuotaFile above which a Maildir++ server counts the mail again.
	recountSize = 5120
)

// Folder is a Maildir folder that receives messages. It is not safe for concurrent use.
type Folder struct {
	to       Target
	path     string
	dryRun   bool
	keywords maildir.Keywords    // as last read or written
	messages map[string][]string // paths by Identity, as last listed
	nextLock time.Time           // until then, Add leaves the lock to the mail server
}

// NewFolder returns the folder at a path. In a dry run, it need not exist, and the caller must not use Add.
func NewFolder(to Target, path string, dryRun bool) *Folder {
	return &Folder{to: to, path: path, dryRun: dryRun}
}

func (f *Folder) file(name string) string { return path.Join(f.path, name) }

func (f *Folder) list(ctx context.Context) error {
	messages := map[string][]string{}
	for _, part := range maildir.MessageParts { // messages move in this order
		entries, err := f.to.List(ctx, f.file(part))
		if err := ignoring(fs.ErrNotExist, err); err != nil {
			return err
		}
		for _, e := range entries {
			if name := nameKey(e.Name); maildir.IsMaildirMessage(part, e.Name) {
				messages[name] = append(messages[name], path.Join(f.path, part, e.Name))
			}
		}
	}
	f.messages = messages
	return nil
}

// IsEmpty reports whether the folder had no messages when it was first listed. It may be missing.
func (f *Folder) IsEmpty(ctx context.Context) (_ bool, err error) {
	if f.messages == nil {
		err = f.list(ctx)
	}
	return len(f.messages) == 0, err
}

// Namesakes returns the folder's messages that have a name, with any flags.
func (f *Folder) Namesakes(ctx context.Context, name string) ([]*Live, error) {
	_, err := f.IsEmpty(ctx)
	for pass := 0; err == nil && pass < MaxPasses; pass++ {
		var found []*Live
		paths := f.messages[nameKey(name)]
		for _, file := range paths {
			a, err := f.to.Stat(ctx, file)
			if err != nil {
				return nil, err
			} else if a != nil {
				found = append(found, &Live{Path: file, Attr: *a})
			}
		}
		if len(found) == len(paths) {
			return found, nil
		}
		err = f.list(ctx) // the user has changed its flags, or moved it
	}
	return nil, cmp.Or(err, fmt.Errorf("the messages in %q keep changing; repeat the command", f.path))
}

// assignUIDs replaces the list. If a session finds a known name in appended lines, it reads the
// list again and skips that line, which hides the message.
func (f *Folder) assignUIDs(ctx context.Context, list objstore.Attr, names []string) error {
	old, err := f.to.Read(ctx, f.file(maildir.UIDListFile), maxUIDList)
	if err != nil && !IsDamaged(err) { // Dovecot has to create a damaged list again
		return err
	}
	lines := maildir.NewUIDs(old, slices.Sorted(slices.Values(names)))
	if lines == "" {
		return nil
	}
	like := objstore.Attr{Mode: list.Mode, Uid: list.Uid, Gid: list.Gid, Mtime: time.Now().UnixNano()}
	return TextFile(maildir.UIDListFile+".tmp", old+lines, like).Replace(ctx, f.to, f.file(maildir.UIDListFile))
}

// RequestRecount makes a mail server recount the Maildir that holds the folder. Servers differ in
// which folders they count, and removing the file would lose Courier's limits.
func (f *Folder) RequestRecount(ctx context.Context) error {
	for dir := f.path; len(dir) > len(f.to.Root()); dir = path.Dir(dir) {
		file := path.Join(dir, maildir.QuotaFile)
		if a, err := f.to.Stat(ctx, file); err != nil {
			return err
		} else if a != nil && a.IsRegular() {
			return f.to.Append(ctx, file, recountSize+1, recountPadding)
		}
	}
	return nil
}

func recountPadding(old string) string {
	const nothing = "0 0\n"
	if !strings.HasSuffix(old, "\n") {
		return ""
	}
	return strings.Repeat(nothing, (recountSize-len(old)+len(nothing))/len(nothing))
}
