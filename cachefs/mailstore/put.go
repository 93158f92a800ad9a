package mailstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"pillarbox/cachefs"
	"pillarbox/objstore"
)

// PutOptions describe the file that [Store.Put] creates.
type PutOptions struct {
	// Mode holds permission bits. The default is 0600. No umask applies.
	Mode fs.FileMode
	// Owner defaults to the owner and group of the parent directory. A set-group-ID
	// parent always determines the group.
	Owner *Owner
	// NoReplace makes Put fail with fs.ErrExist if the name is taken.
	NoReplace bool
}

// Put stores the contents of r as a new file in an existing directory. The file
// appears atomically and is durable when Put returns. It replaces a file of the
// same name and inherits nothing from it. opt may be nil.
//
// A failed or cancelled Put changes nothing, with one exception: if an outage
// interrupts its last step, the complete new file may appear despite the error.
// Cancellation does not interrupt that step or a blocked Read of r. An error
// from r is wrapped without being classified.
func (s *Store) Put(ctx context.Context, name string, r io.Reader, opt *PutOptions) error {
	return pathError("put", name, s.put(ctx, name, r, cmp.Or(opt, &PutOptions{})))
}

func (s *Store) put(ctx context.Context, name string, r io.Reader, opt *PutOptions) error {
	if opt.Mode&^fs.ModePerm != 0 {
		return invalid("the mode may hold only permission bits")
	}
	if err := cmp.Or(opt.Owner.validate(), validateInput(r)); err != nil {
		return err
	}
	var dir location
	var base string
	err := s.use(ctx, func() (err error) {
		if dir, base, err = s.resolveParent(ctx, name); err != nil {
			return err
		}
		// Refuse early, before the input is consumed.
		if _, err := s.replaced(ctx, dir.ino(), base, opt.NoReplace); err != nil {
			return err
		}
		return s.requireKey(ctx, dir.ino())
	})
	if err != nil {
		return err
	}
	head, err := io.ReadAll(io.LimitReader(r, objstore.ResidentMax+1))
	if err != nil {
		return inputError{err}
	}
	if len(head) > objstore.ResidentMax {
		return s.putInSteps(ctx, dir, base, io.MultiReader(bytes.NewReader(head), r), opt)
	}
	if stored, err := s.putSmall(ctx, dir, base, head, opt); stored || err != nil {
		return err
	}
	return s.putInSteps(ctx, dir, base, bytes.NewReader(head), opt)
}

// putSmall stores a file with one change. If it returns false and no error, putInSteps must decide.
func (s *Store) putSmall(ctx context.Context, dir location, base string, data []byte, opt *PutOptions) (stored bool, err error) {
	if dir.ino().Volume() == objstore.RootVolume {
		return false, nil
	}
	c := objstore.PutFile{Path: objstore.FilePath{Top: dir.ino(), Names: []string{base}}, Mode: uint32(cmp.Or(opt.Mode, 0o600)), Mtime: time.Now().UnixNano()}
	if !opt.NoReplace {
		c.Path.Existing = objstore.AnyFile
	}
	owner := newInode(dir.attr(), "", 0, opt.Owner)
	c.SetOwner, c.Uid, c.Gid = true, owner.Uid, owner.Gid
	err = s.use(ctx, func() error {
		_, err := cachefs.PutFile(context.WithoutCancel(ctx), s.files, c, data)
		stored = err == nil
		if objstore.NeedsSteps(err) {
			return nil
		}
		return err
	})
	return stored, err
}

// putInSteps fills a file without a name, and then links it.
func (s *Store) putInSteps(ctx context.Context, dir location, base string, r io.Reader, opt *PutOptions) error {
	var u *upload
	err := s.use(ctx, func() (err error) {
		u, err = s.beginUpload(ctx, dir.attr(), uint32(cmp.Or(opt.Mode, 0o600)), opt.Owner)
		return err
	})
	if err != nil {
		return err
	}
	defer s.release(u.handle)
	if err := u.fill(r); err != nil {
		return err
	}
	return s.use(ctx, func() error {
		for range attempts(ctx) {
			old, err := s.replaced(ctx, u.dir, base, opt.NoReplace)
			if err != nil {
				return err
			}
			err = u.publish(base, old)
			if raced := errors.Is(err, objstore.Exist) || old != 0 && errors.Is(err, objstore.NotFound); !raced {
				return err
			}
		}
		return errContended
	})
}

func validateInput(r io.Reader) error {
	if r == nil {
		return invalid("the reader is nil")
	}
	return nil
}

// replaced returns the inode that a new file of this name would replace, or 0.
func (s *Store) replaced(ctx context.Context, dir objstore.Ino, name string, noReplace bool) (objstore.Ino, error) {
	a, err := s.files.Lookup(ctx, dir, name)
	switch {
	case objstore.Gone(err):
		return 0, nil
	case err != nil:
		return 0, err
	case noReplace:
		return 0, objstore.Exist
	case a.IsDir():
		return 0, objstore.IsDir
	}
	return a.Ino, nil
}

// upload is a new file that has no name yet. The store deletes it if its handle is
// released, or the program dies, before publish.
type upload struct {
	store  *Store
	ctx    context.Context
	dir    objstore.Ino
	handle *cachefs.Handle
	losses uint64 // of the volume, before the file was created
	size   uint64
	failed error // of a Write
}

// requireKey lets an upload without the key fail before its input is consumed.
func (s *Store) requireKey(ctx context.Context, dir objstore.Ino) error {
	if _, err := s.stack.Store.Sealed(ctx, dir.Volume()); errors.Is(err, objstore.NoKey) {
		return err
	}
	return nil
}

func (s *Store) beginUpload(ctx context.Context, dir *objstore.Attr, mode uint32, owner *Owner) (*upload, error) {
	if err := s.requireKey(ctx, dir.Ino); err != nil {
		return nil, err
	}
	u := &upload{store: s, ctx: ctx, dir: dir.Ino, losses: s.losses(dir.Ino.Volume())}
	var err error
	// A cancelled request could create a file that this client never learns of.
	_, u.handle, err = s.files.Create(context.WithoutCancel(ctx), newInode(dir, "", objstore.ModeRegular|mode, owner))
	return u, err
}

// fill copies r into the file and makes the contents durable, so that a lease that
// expires later cannot leave a name on an incomplete file.
func (u *upload) fill(r io.Reader) error {
	if _, err := io.Copy(u, r); u.failed != nil {
		return u.failed
	} else if err != nil {
		return inputError{err}
	}
	return u.transfer(func() error { return u.handle.Fsync(u.ctx) })
}

// Write implements io.Writer.
func (u *upload) Write(p []byte) (n int, _ error) {
	for block := range slices.Chunk(p, blockSize) {
		u.failed = cmp.Or(u.failed, u.transfer(func() error {
			_, err := u.handle.Write(u.ctx, block, u.size, cachefs.WriteOptions{})
			return err
		}))
		if u.failed != nil {
			return n, u.failed
		}
		n += len(block)
		u.size += uint64(len(block))
	}
	return n, nil
}

// transfer runs a request that writes contents. After a loss the file's creation
// may be undone, and its inode number may belong to another file.
func (u *upload) transfer(request func() error) error {
	return dataError(u.store.use(u.ctx, func() error {
		if u.store.losses(u.dir.Volume()) != u.losses {
			return cachefs.ErrLost
		}
		return request()
	}))
}

// publish durably gives the file a name, in place of the inode old unless that is 0.
// It ignores cancellation, which would leave the outcome unknown.
func (u *upload) publish(name string, old objstore.Ino) error {
	ctx, files := context.WithoutCancel(u.ctx), u.store.files
	losses := u.store.losses(u.dir.Volume())
	_, err := files.Link(ctx, objstore.Link{Ino: u.handle.Ino(), Parent: u.dir, Name: name, Over: old})
	if errors.Is(err, objstore.Stale) {
		return temporary(fmt.Errorf("the unfinished file or its directory was removed: %w", err))
	}
	if err != nil {
		return err
	}
	return files.SyncDir(ctx, u.dir, losses)
}
