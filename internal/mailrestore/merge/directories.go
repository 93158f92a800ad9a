package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// ensure creates a removed directory and those above it, unless their names exist.
func (r *Restore) ensure(ctx context.Context, d *Dir) error {
	err, tried := r.ready[d]
	live := d.Earlier != nil && !d.Removed() // after a rename, it no longer needs its parent
	if tried || live || d.Parent == nil {
		return err
	}
	if err = r.ensure(ctx, d.Parent); err == nil {
		if err, tried = r.ready[d]; tried { // as a part of its folder
			return err
		}
		r.ready[d] = nil
		err = r.create(ctx, d)
	}
	if r.ready[d] = err; err == nil {
		d.Finished = true
		r.origin.Release(d)
	}
	return err
}

func (r *Restore) create(ctx context.Context, d *Dir) error {
	if r.DryRun {
		if !r.exists(ctx, d.Path, ".") {
			if r.claim(d.Path, ".") {
				r.Result.Directories++
			}
			return r.ensureParts(ctx, d)
		}
		return nil
	}
	if !d.Removed() {
		if filepath.Dir(d.Path) == d.Parent.Path {
			return nil
		}
		_, err := mailmerge.MakeDirs(ctx, r.Store, d.Path) // in lost+found
		return err
	}
	made, err := r.makeRemoved(ctx, d)
	if err == nil {
		err = r.checkEncryption(ctx, d.Attr.Ino.Volume(), d.Path)
	}
	if made && errors.Is(err, mailmerge.ErrNotEncrypted) {
		return errors.Join(err, r.Store.Change(ctx, d.Parent.Path, func(dir mailmerge.Dir) error { return dir.Rmdir(ctx, filepath.Base(d.Path)) }))
	}
	if made {
		r.Result.Directories++
	}
	resumed := r.inClosed(d.Path) && !r.made[d.Path]
	if made = made || resumed; err == nil && made {
		r.made[d.Path] = true
		err = r.restoreControl(ctx, d)
	} else if err == nil && d.missing && !r.made[d.Path] { // a delivery was faster
		err = r.CopyRights(ctx, d)
	}
	if err == nil {
		err = r.ensureParts(ctx, d)
	}
	if err == nil && made { // before its entry leaves the trash
		err = errors.Join(mailmerge.SyncDir(ctx, r.Store, d.Path), mailmerge.SyncDir(ctx, r.Store, d.Parent.Path))
	}
	return err
}

// makeRemoved creates a directory with its owner, mode and extended attributes.
func (r *Restore) makeRemoved(ctx context.Context, d *Dir) (made bool, _ error) {
	if r.closed[d.Path] != nil {
		return r.makeClosed(ctx, d)
	}
	err := r.Store.Change(ctx, d.Parent.Path, func(parent mailmerge.Dir) (err error) {
		made, err = parent.MkdirWith(ctx, filepath.Base(d.Path), d.Attr, func(dir mailmerge.Inode) error {
			return cmp.Or(r.copyXattrs(ctx, d, dir), r.continueAccount(ctx, d))
		})
		return err
	})
	return made, err
}

func (r *Restore) copyXattrs(ctx context.Context, d *Dir, to mailmerge.Inode) error {
	if !d.Attr.HasXattr {
		return nil
	}
	return r.offered.From.CopyXattrs(ctx, d.Attr.Ino, to)
}

// ensureParts completes a Maildir folder.
func (r *Restore) ensureParts(ctx context.Context, d *Dir) (err error) {
	for _, part := range maildir.Parts {
		i := slices.IndexFunc(d.Children, func(c *Dir) bool { return filepath.Base(c.Path) == part })
		if err == nil && i >= 0 && d.IsMaildir() {
			err = r.ensure(ctx, d.Children[i])
		}
	}
	return err
}

// restoreControl gives a new directory its mail server's files. Dovecot rebuilds a
// Maildir's indexes, and it marks the index of a folder that it deletes as unusable.
func (r *Restore) restoreControl(ctx context.Context, d *Dir) error {
	d.unindexed = d.IsMaildir() || d.ByServer
	if !d.unindexed {
		var err error
		if d.unindexed, err = r.IndexDeleted(ctx, d); err != nil {
			return fmt.Errorf("read the index in %s: %w", d.Path, err)
		}
	}
	for _, f := range d.Control {
		if maildir.HasRole(f.Name, maildir.Index) && d.unindexed {
			continue
		}
		if err := r.CopyFile(ctx, f, d.Path, f.Name); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("restore %s: %w", f.Path(), err)
		}
	}
	return nil
}

// checkEncryption keeps a restore from storing encrypted mail as plain text.
func (r *Restore) checkEncryption(ctx context.Context, from objstore.VolumeID, dir string) error {
	if r.DryRun {
		return nil
	}
	return r.CheckEncrypted(ctx, r.offered.From, from, dir)
}

// CheckEncrypted is mailmerge.CheckEncryption for a live directory.
func (m *Mount) CheckEncrypted(ctx context.Context, from mailmerge.Source, vol objstore.VolumeID, dir string) error {
	a, err := m.Store.Stat(ctx, dir)
	if err != nil || a == nil {
		return cmp.Or(err, fmt.Errorf("%q: %w", dir, unix.ENOENT))
	}
	return mailmerge.CheckEncryption(ctx, from, vol, m.Contents, a.Ino.Volume())
}
