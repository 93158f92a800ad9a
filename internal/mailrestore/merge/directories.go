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
func (p *Plan) ensure(ctx context.Context, d *Dir) error {
	err, tried := p.ready[d]
	live := d.Earlier != nil && !d.Removed() // after a rename, it no longer needs its parent
	if tried || live || d.Parent == nil {
		return err
	}
	if err = p.ensure(ctx, d.Parent); err == nil {
		if err, tried = p.ready[d]; tried { // as a part of its folder
			return err
		}
		p.ready[d] = nil
		err = p.create(ctx, d)
	}
	if p.ready[d] = err; err == nil {
		p.back = append(p.back, d)
	}
	return err
}

func (p *Plan) create(ctx context.Context, d *Dir) error {
	if d.Removed() && p.imports(d.Path) {
		if isFolder := d.Path != p.user.Root || d.IsMaildir(); isFolder {
			return p.createImported(ctx, d)
		}
	}
	if d.Removed() && d.Attr.Ino.IsVolumeRoot() && !p.Live.Exists(d.Path, ".") {
		if err := mailmerge.RefuseBucket(ctx, p.Tree.From, d.Attr.Ino.Volume(), d.Path); err != nil {
			return err
		}
	}
	if p.DryRun {
		if !p.Live.Exists(d.Path, ".") {
			if p.claim(d.Path, ".") {
				p.Result.Directories++
			}
			return p.ensureParts(ctx, d)
		}
		return nil
	}
	if !d.Removed() {
		if filepath.Dir(d.Path) == d.Parent.Path {
			return nil
		}
		_, err := mailmerge.MakeDirs(ctx, p.Store, d.Path) // in lost+found
		return err
	}
	made, err := p.makeRemoved(ctx, d)
	if err == nil {
		err = p.checkEncryption(ctx, d.Attr.Ino.Volume(), d.Path)
	}
	if made && errors.Is(err, mailmerge.ErrNotEncrypted) {
		return errors.Join(err, p.Store.Change(ctx, d.Parent.Path, func(dir mailmerge.Dir) error { return dir.Rmdir(ctx, filepath.Base(d.Path)) }))
	}
	if made {
		p.Result.Directories++
	}
	resumed := p.inClosed(d.Path) && !p.made[d.Path]
	if made = made || resumed; err == nil && made {
		p.made[d.Path] = true
		err = p.restoreControl(ctx, d)
	} else if err == nil && d.missing && !p.made[d.Path] { // a delivery was faster
		err = p.CopyRights(ctx, d)
	}
	if err == nil {
		err = p.ensureParts(ctx, d)
	}
	if err == nil && made { // before its entry leaves the trash
		err = errors.Join(mailmerge.SyncDir(ctx, p.Store, d.Path), mailmerge.SyncDir(ctx, p.Store, d.Parent.Path))
	}
	return err
}

// makeRemoved creates a directory with its owner, mode and extended attributes.
func (p *Plan) makeRemoved(ctx context.Context, d *Dir) (made bool, _ error) {
	if p.closed[d.Path] != nil {
		return p.makeClosed(ctx, d)
	}
	err := p.Store.Change(ctx, d.Parent.Path, func(parent mailmerge.Dir) (err error) {
		made, err = parent.Mkdir(ctx, filepath.Base(d.Path), d.Attr, func(dir mailmerge.Inode) error {
			return cmp.Or(p.copyXattrs(ctx, d, dir), p.continueAccount(ctx, d))
		})
		return err
	})
	return made, err
}

func (p *Plan) copyXattrs(ctx context.Context, d *Dir, to mailmerge.Inode) error {
	if !d.Attr.HasXattr {
		return nil
	}
	return p.Tree.From.CopyXattrs(ctx, d.Attr.Ino, to)
}

// ensureParts completes a Maildir folder.
func (p *Plan) ensureParts(ctx context.Context, d *Dir) (err error) {
	for _, part := range maildir.Parts {
		i := slices.IndexFunc(d.Children, func(c *Dir) bool { return filepath.Base(c.Path) == part })
		if err == nil && i >= 0 && d.IsMaildir() {
			err = p.ensure(ctx, d.Children[i])
		}
	}
	return err
}

// restoreControl gives a new directory its mail server's files. Dovecot rebuilds a
// Maildir's indexes, and it marks the index of a folder that it deletes as unusable.
func (p *Plan) restoreControl(ctx context.Context, d *Dir) error {
	d.unindexed = d.IsMaildir() || d.ByServer
	if !d.unindexed {
		var err error
		if d.unindexed, err = p.IndexDeleted(ctx, d); err != nil {
			return fmt.Errorf("read the index in %s: %w", d.Path, err)
		}
	}
	unusable := func(f *File) bool { return d.unindexed && maildir.HasRole(f.Name, maildir.Index) }
	return p.CopyMissing(ctx, slices.DeleteFunc(slices.Clone(d.Control), unusable)...)
}

// checkEncryption keeps a restore from storing encrypted mail as plain text.
func (p *Plan) checkEncryption(ctx context.Context, from objstore.VolumeID, dir string) error {
	if p.DryRun {
		return nil
	}
	return p.CheckEncrypted(ctx, p.Tree.From, from, dir)
}

// CheckEncrypted is mailmerge.CheckEncryption for a live directory.
func (m *Mount) CheckEncrypted(ctx context.Context, from mailmerge.Source, vol objstore.VolumeID, dir string) error {
	a, err := m.Store.Stat(ctx, dir)
	if err != nil || a == nil {
		return cmp.Or(err, fmt.Errorf("%q: %w", dir, unix.ENOENT))
	}
	return mailmerge.CheckEncryption(ctx, from, vol, m.Contents, a.Ino.Volume())
}
