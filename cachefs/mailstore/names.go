package mailstore

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math"

	"pillarbox/objstore"
)

// Owner is the numeric owner and group of a file, as mounts show them.
type Owner struct {
	UID, GID uint32
}

// MkdirOptions describe the directories that [Store.MkdirAll] creates.
type MkdirOptions struct {
	// Mode holds permission bits, and optionally fs.ModeSetgid and fs.ModeSticky.
	// The default is 0700. No umask applies.
	Mode fs.FileMode
	// Owner defaults to the owner and group of the parent directory. A set-group-ID
	// parent always determines the group.
	Owner *Owner
}

// newInode describes an inode to be created in dir. mode includes the file type.
func newInode(dir *objstore.Attr, name string, mode uint32, owner *Owner) objstore.Create {
	owner = cmp.Or(owner, &Owner{dir.Uid, dir.Gid})
	return objstore.Create{Parent: dir.Ino, Name: name, Mode: mode, Uid: owner.UID, Gid: owner.GID}
}

func (o *Owner) validate() error {
	if o != nil && (o.UID == math.MaxUint32 || o.GID == math.MaxUint32) {
		return invalid("4294967295 (-1) is not a user or group ID")
	}
	return nil
}

// MkdirAll creates a directory and its missing parents, and makes them durable.
// Existing directories stay unchanged. A directory created at the store's volume
// depth becomes an account. opt may be nil.
func (s *Store) MkdirAll(ctx context.Context, name string, opt *MkdirOptions) error {
	return pathError("mkdir", name, s.use(ctx, func() error { return s.mkdirAll(ctx, name, cmp.Or(opt, &MkdirOptions{})) }))
}

func (s *Store) mkdirAll(ctx context.Context, name string, opt *MkdirOptions) error {
	if opt.Mode&^(fs.ModePerm|fs.ModeDir|fs.ModeSetgid|fs.ModeSticky) != 0 {
		return invalid("the mode may hold only permission, set-group-ID and sticky bits")
	}
	elems, err := splitName(name)
	if err = cmp.Or(err, opt.Owner.validate()); err != nil {
		return err
	}
	at, err := s.walk(ctx, nil)
	if err != nil {
		return err
	}
	mode := unixMode(cmp.Or(opt.Mode&^fs.ModeDir, 0o700))
	losses := map[objstore.VolumeID]uint64{}
	for _, elem := range elems {
		vol := at.ino().Volume()
		if _, ok := losses[vol]; !ok {
			losses[vol] = s.losses(vol)
		}
		if at, err = s.ensureDir(ctx, at, elem, mode, opt.Owner); err != nil {
			return err
		}
	}
	// A directory that existed may be the unsynced work of a concurrent call.
	for vol, n := range losses {
		if err := s.files.SyncDir(ctx, objstore.VolumeRoot(vol), n); err != nil {
			return err
		}
	}
	return nil
}

// ensureDir returns a subdirectory, which it creates if necessary.
func (s *Store) ensureDir(ctx context.Context, dir location, name string, mode uint32, owner *Owner) (location, error) {
	for range attempts(ctx) {
		_, err := s.files.Lookup(ctx, dir.ino(), name)
		if errors.Is(err, objstore.NotFound) {
			// An interrupted creation of an account would have to be cleaned up later.
			_, err = s.files.Make(context.WithoutCancel(ctx), newInode(dir.attr(), name, objstore.ModeDir|mode, owner))
		}
		if errors.Is(err, objstore.Exist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		sub, err := s.step(ctx, dir, name)
		if err == nil && !sub.attr().IsDir() {
			err = objstore.NotDir
		}
		return sub, err
	}
	return nil, errContended
}

// Rename atomically moves a file or directory, replacing newName as rename(2) does.
// Moving between accounts fails with [syscall.EXDEV]. The change is durable after
// [Store.Sync].
func (s *Store) Rename(ctx context.Context, oldName, newName string) error {
	failed := oldName
	err := s.use(ctx, func() error {
		from, oldBase, err := s.resolveParent(ctx, oldName)
		if err != nil {
			return err
		}
		to, newBase, err := s.resolveParent(ctx, newName)
		if err != nil {
			failed = newName
			return err
		}
		if from.ino().Volume() != to.ino().Volume() {
			return objstore.CrossVolume
		}
		c := objstore.Rename{OldParent: from.ino(), OldName: oldBase, NewParent: to.ino(), NewName: newBase}
		return s.change(from.ino(), func() error { return s.files.Rename(context.WithoutCancel(ctx), c) })
	})
	return pathError("rename", failed, err)
}

// Remove removes a file, a link or an empty directory. The change is durable after
// [Store.Sync].
func (s *Store) Remove(ctx context.Context, name string) error {
	return pathError("remove", name, s.use(ctx, func() error {
		dir, base, err := s.resolveParent(ctx, name)
		if err != nil {
			return err
		}
		a, err := s.files.Lookup(ctx, dir.ino(), base)
		if err != nil {
			return err
		}
		c := objstore.Remove{Parent: dir.ino(), Name: base, Dir: a.IsDir()}
		return s.change(dir.ino(), func() error { return s.files.Remove(context.WithoutCancel(ctx), c) })
	}))
}
