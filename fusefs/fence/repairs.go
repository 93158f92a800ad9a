package fence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/cachefs"
	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// A crash can leave an unfinished record in a storage file of an mdbox. Dovecot then renames a repaired copy
// over the file, without the file's lock. It may have copied an earlier file of that name that it still had
// open, and its other processes may append to the replaced file. Either would lose acknowledged mail, so the
// Guard checks the rename, and refuses those writes.

// checkReplaced fails for Dovecot's change of a replaced file.
func (g *Guard) checkReplaced(thread uint32, ino objstore.Ino) error {
	_, replacing := g.repairing.Load(ino)
	if (replacing || g.fs.IsReplacedMdboxFile(ino)) && g.callers.Identify(thread).IsDovecot() {
		return fmt.Errorf("the mdbox file %v was replaced: %w", ino, objstore.Fenced)
	}
	return nil
}

// guardRepair runs a rename, unless it is a repair that would lose mail.
func (g *Guard) guardRepair(ctx context.Context, thread uint32, c objstore.Rename, rename func() error) error {
	if c.OldParent != c.NewParent || !maildir.IsMdboxFile(maildir.MdboxStorage, c.NewName) {
		return rename()
	}
	old, err := g.fs.Lookup(ctx, c.NewParent, c.NewName)
	if err != nil && !objstore.Gone(err) {
		return err
	}
	if !old.IsRegular() || !g.callers.Identify(thread).IsDovecot() {
		return rename()
	}
	g.repairing.Store(old.Ino, true) // first, so that each write either fails or precedes the check
	defer g.repairing.Delete(old.Ino)
	if err := g.checkRepair(ctx, c, old); err != nil {
		return err
	}
	return rename()
}

// checkRepair accepts any repair after rebuildTime without a change, so that no mdbox stays unusable.
func (g *Guard) checkRepair(ctx context.Context, c objstore.Rename, old objstore.Attr) error {
	if time.Since(time.Unix(0, old.Mtime)) >= rebuildTime {
		return nil
	}
	repaired, err := g.fs.Lookup(ctx, c.OldParent, c.OldName)
	if err != nil {
		return err
	}
	before, err := g.readStorageFile(ctx, old.Ino)
	if err != nil {
		return err
	}
	after, err := g.readStorageFile(ctx, repaired.Ino)
	if err != nil {
		return err
	}
	isDropped := func(guid string) bool { return !slices.Contains(after.guids, guid) }
	if before.isLocked || before.isIntact || slices.ContainsFunc(before.guids, isDropped) {
		g.log.Warn("refused Dovecot's repair of an mdbox file that has changed since it was read", "volume", c.Volume(), "file", c.NewName)
		return fmt.Errorf("the repair of %q could lose mail: %w", c.NewName, objstore.Fenced)
	}
	return nil
}

// storageFile describes a file of an mdbox.
type storageFile struct {
	guids    []string // of its intact messages
	isIntact bool
	isLocked bool // by a delivery; only a cluster knows that
}

func (g *Guard) readStorageFile(ctx context.Context, ino objstore.Ino) (f storageFile, _ error) {
	h, err := g.fs.Open(ctx, ino)
	if err != nil {
		return f, err
	}
	defer h.Release()
	test := locks.Request{Op: locks.Test, Lock: locks.Lock{Owner: locks.Owner{Flock: true}, Write: true, End: objstore.MaxFileSize}}
	if a, err := h.Lock(ctx, test); err == nil {
		f.isLocked = !a.Granted
	} else if !errors.Is(err, objstore.Unsupported) {
		return f, err
	}
	contents, err := scanRecords(ctx, h)
	for _, r := range contents.Records {
		f.guids = append(f.guids, r.GUID())
	}
	f.isIntact = contents.IsIntact()
	return f, err
}

func scanRecords(ctx context.Context, h *cachefs.Handle) (dboxfile.Contents, error) {
	size, err := h.Size(ctx)
	if err != nil {
		return dboxfile.Contents{}, err
	}
	return new(dboxfile.Scanner).Scan(int64(size), func(offset int64, length int) ([]byte, error) {
		data := make([]byte, length)
		n, err := h.Read(ctx, data, uint64(offset))
		return data[:n], err
	})
}
