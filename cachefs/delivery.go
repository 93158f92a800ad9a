package cachefs

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// Dovecot syncs a new Maildir message in tmp, renames it, and acknowledges it only afterwards. In a
// cluster that rename commits, and a commit covers all earlier changes. The sync needs no commit of its own.
//
// The write could be lost between the two calls, with a lease or in a crash, while the file's creation
// survives. The sync is therefore deferred only if one change carries the whole message, so that a loss
// leaves the file empty. Dovecot's rename of an empty file fails, unless this FS has synced it as empty.
// That rule needs no memory of the deferred sync, so it also holds after a crash.

// isMaildirIncoming matches the name of a Maildir message in tmp.
func isMaildirIncoming(name string) bool {
	return maildir.IsIncomingName(name) && !strings.HasPrefix(name, maildir.TempPrefix)
}

// FsyncBeforeRename is Fsync, but leaves the commit of a small Maildir delivery to its rename. As in that
// rename, ctx must come from WithCopySync.
func (h *Handle) FsyncBeforeRename(ctx context.Context) error {
	f := h.f
	mayDefer := h.delivery && f.incoming.Load() && f.fs.levels.commit.Load()
	if !mayDefer || !syncsCopies(ctx) {
		return h.Fsync(ctx)
	}
	if err := errors.Join(h.fenced(), h.given()); err != nil {
		return err
	}
	changes := h.changes.Load()
	stored, err := f.storeInOneChange(ctx)
	if err == nil && !stored {
		return h.Fsync(ctx)
	}
	if err := errors.Join(err, h.fenced(), h.gone(true)); err != nil {
		return err
	}
	rare.Hit(rare.SyncDeferred)
	h.synced.Store(changes)
	return nil
}

// storeInOneChange flushes a small file that is still empty in the store. It leaves any other alone.
func (f *file) storeInOneChange(ctx context.Context) (stored bool, _ error) {
	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	f.mu.Lock()
	fits := f.csize == 0 && f.size <= objstore.ResidentMax && f.dirty.coverEnd(0) == f.size
	f.mu.Unlock()
	if !fits {
		return false, nil
	}
	return f.flushLocked(ctx, f.fs.promise())
}

// noteSynced follows each Fsync that has succeeded.
func (h *Handle) noteSynced() {
	if !h.delivery {
		return
	}
	h.f.mu.Lock()
	empty := h.f.size == 0
	h.f.mu.Unlock()
	if empty {
		h.f.fs.levels.syncedEmpty.set(h.f.ino, true)
	}
}

// guardRename refuses Dovecot's delivery of a message that has lost its write. With the returned
// context, the rename also fails if that happens after the check.
func (l *nameLevels) guardRename(ctx context.Context, c objstore.Rename) (context.Context, error) {
	if !l.commit.Load() || c.OldParent == c.NewParent || !isMaildirIncoming(c.OldName) {
		return ctx, nil
	}
	if inTmp, err := isTemporary(ctx, l.fs, c.OldParent, c.OldName); !inTmp || !syncsCopies(ctx) {
		return ctx, ignoreGone(err)
	}
	ctx = l.fs.Pin(ctx, c.Volume())
	source, err := l.fs.Lookup(ctx, c.OldParent, c.OldName)
	if err != nil {
		return ctx, err
	}
	return ctx, l.checkWritten(source)
}

// guardLink is guardRename for Dovecot's copy of a message that it has not renamed yet.
func (l *nameLevels) guardLink(ctx context.Context, c objstore.Link) (context.Context, error) {
	again, known := l.named.get(c.Ino)
	isNew := known && !again && isMaildirIncoming(c.Name)
	if !isNew || !l.commit.Load() || !syncsCopies(ctx) {
		return ctx, nil
	}
	ctx = l.fs.Pin(ctx, c.Volume())
	source, err := l.fs.GetAttr(ctx, c.Ino)
	if err != nil {
		return ctx, err
	}
	return ctx, l.checkWritten(source)
}

func (l *nameLevels) checkWritten(a objstore.Attr) error {
	if !a.IsRegular() || a.Size > 0 || a.Nlink > 1 {
		return nil
	}
	if meant, _ := l.syncedEmpty.get(a.Ino); meant {
		return nil
	}
	rare.Hit(rare.LostDeliveryRefused)
	return fmt.Errorf("deliver inode %v: %w: %w", a.Ino, ErrLost, objstore.Fenced)
}
