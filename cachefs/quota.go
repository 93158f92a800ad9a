package cachefs

import (
	"context"
	"fmt"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// A write is checked against the quotas before it is buffered. A refusal at the commit
// would leave uploaded chunks behind, and could reach another file's writer.
const (
	// freeNewFile is the size up to which a new file is not checked. The leader has
	// checked its creation, and most messages need no further request.
	freeNewFile = 64 << 10
	// freeOtherFile is the size up to which any other file is not checked, because it
	// may be an index. In large accounts the size is 1/freeShare of the usage.
	freeOtherFile = 16 << 20
	freeShare     = 4
	// quotaCredit is how many bytes may be written before the next check.
	quotaCredit = objstore.ChunkSize
)

// chargeQuota fails with objstore.Quota if a write of n bytes does not fit.
func (f *file) chargeQuota(ctx context.Context, off, n uint64, o WriteOptions) error {
	isNew, free := f.isNew.Load(), uint64(freeOtherFile)
	if isNew {
		free = freeNewFile
	}
	f.mu.Lock()
	if o.Append {
		off = f.size
	}
	size := max(f.size, off+n)
	if size <= free || n <= f.credit {
		f.credit -= min(n, f.credit)
		f.mu.Unlock()
		return nil
	}
	needed := n
	for _, s := range f.dirty {
		needed += uint64(s.n)
	}
	f.mu.Unlock()

	s, credit := f.fs.opt.Quotas(ctx, f.ino), uint64(quotaCredit)
	if room := s.Room().Bytes; isNew || size > s.Account.Used.Bytes/freeShare {
		if needed > room {
			return fmt.Errorf("write inode %v: %w", f.ino, objstore.Quota)
		}
		credit = min(credit, room-needed)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.credit = credit
	return nil
}

// CreateExempt is Create for a file that quotas must allow as they do an index. The leader goes by
// the name, so the file starts under a temporary one that it exempts.
func (fs *FS) CreateExempt(ctx context.Context, c objstore.Create) (objstore.Attr, *Handle, error) {
	name := c.Name
	c.Name = maildir.TempPrefix + "dovecot" + name
	a, h, err := fs.Create(ctx, c)
	if err != nil {
		return a, nil, err
	}
	if err := fs.Rename(ctx, objstore.Rename{OldParent: c.Parent, OldName: c.Name, NewParent: c.Parent, NewName: name, NoReplace: true}); err != nil {
		h.Release()
		return a, nil, err // Dovecot removes old temporary files
	}
	return a, h, nil
}

// StatFSAt is StatFS under the quotas that apply to an inode. The root directory always
// shows the whole store.
func (fs *FS) StatFSAt(ctx context.Context, ino objstore.Ino) (objstore.StatFS, error) {
	st, err := fs.StatFS(ctx)
	if err != nil || ino == objstore.VolumeRoot(objstore.RootVolume) {
		return st, err
	}
	return fs.opt.Quotas(ctx, ino).Restrict(st), nil
}

// Quotas returns the quotas that apply to an inode. Share does not check them.
func (fs *FS) Quotas(ctx context.Context, ino objstore.Ino) quota.Status {
	return fs.opt.Quotas(ctx, ino)
}
