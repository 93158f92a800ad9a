package merge

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"pillarbox/internal/core/sparse"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// Source is the process that serves a mount. It reaches the files in the trash, which have
// no names.
type Source interface {
	// List returns up to objstore.MaxTrashBatch entries that follow after.
	List(ctx context.Context, vol objstore.VolumeID, after objstore.TrashID) ([]objstore.TrashEntry, error)
	Stat(ctx context.Context, ino objstore.Ino) (Inode, error)
	// PathOf returns the path of a live directory from the root of the store.
	PathOf(ctx context.Context, dir objstore.Ino) (string, error)
	// MayHaveDamage reports whether health lists unreadable files, or cannot be asked.
	MayHaveDamage(ctx context.Context) bool
	sparse.Reader // also reaches live files
	// CopyXattrs copies all extended attributes except an account's key. The copy of an overwritten file thus leads to its earlier texts.
	CopyXattrs(ctx context.Context, from, to objstore.Ino) error
	// Remove deletes up to objstore.MaxTrashBatch entries permanently.
	Remove(ctx context.Context, vol objstore.VolumeID, ids []objstore.TrashID) error
	// MarkRestored marks an entry that a hold keeps after its restore.
	MarkRestored(ctx context.Context, id objstore.TrashID) error
	WasRestored(ctx context.Context, id objstore.TrashID) (bool, error)
	// SetKey replaces the wrapped key of a removed account.
	SetKey(ctx context.Context, vol objstore.VolumeID, key []byte) error
	// Quotas describes a domain or an account, which may be removed.
	Quotas(ctx context.Context, dir objstore.Ino) (Quotas, error)
	SetQuota(ctx context.Context, dir quota.Dir, limit quota.Amount) error
	// Record adds a change and its outcome to the audit log.
	Record(ctx context.Context, outcome error, c audit.Command, args ...string)
}

// Inode describes an inode that may have no name.
type Inode struct {
	Attr    objstore.Attr
	Key     []byte // the wrapped key, if it is the top of an encrypted volume
	NoTrash bool   `json:",omitempty"` // it is the top of an account whose deleted files are lost at once
	Held    bool   // a hold covers this account, or this directory above accounts
	HeldAll bool   `json:",omitempty"` // that hold is not only on something below it

	// These are for an account, or a directory above accounts. See objstore.Map.TrashCompleteSince and objstore.TrashHistory.
	CompleteSince, PreservedSince int64 `json:",omitempty"`

	mailmerge.Changes

	BucketOwner string `json:",omitempty"` // see mailmerge.Source

	// Owner describes the top of an account, without its path.
	Owner *mailmerge.Owner `json:",omitempty"`
}

// Quotas are the limits of a directory.
type Quotas struct {
	quota.Status              // those that apply to it
	Own          quota.Amount // the one that is set on it
	Used         quota.Amount // by an account, also without a quota
}

// contents implements mailmerge.Source for the files of a mount, in its trash or not.
type contents struct {
	Source
	encrypted sync.Map // by volume
}

func (*contents) Prefetch(context.Context, []objstore.Ino) error { return nil }

func (c *contents) Read(ctx context.Context, ino objstore.Ino, off, length uint64) ([]byte, error) {
	data, err := c.Source.Read(ctx, ino, off, length)
	switch {
	case errors.Is(err, objstore.Stale):
		err = fmt.Errorf("the file is no longer in the trash: %w", objstore.Stale)
	case errors.Is(err, objstore.Invalid): // its chunk is too short
		err = errors.Join(err, objstore.Corrupt)
	}
	return data, err
}

func (c *contents) CopyXattrs(ctx context.Context, from objstore.Ino, to mailmerge.Inode) error {
	ino, err := to.Ino()
	if err != nil {
		return err
	}
	return c.Source.CopyXattrs(ctx, from, ino)
}

func (c *contents) Encrypted(ctx context.Context, vol objstore.VolumeID) (bool, error) {
	if encrypted, known := c.encrypted.Load(vol); known {
		return encrypted == true, nil
	}
	root, err := c.Stat(ctx, objstore.VolumeRoot(vol))
	if err != nil {
		return false, fmt.Errorf("read the key of volume %d: %w", vol, err)
	}
	c.encrypted.Store(vol, root.Key != nil)
	return root.Key != nil, nil
}

func (c *contents) BucketOwner(ctx context.Context, vol objstore.VolumeID) (string, error) {
	root, err := c.Stat(ctx, objstore.VolumeRoot(vol))
	return root.BucketOwner, err
}
