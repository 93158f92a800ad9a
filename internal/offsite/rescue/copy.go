package rescue

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// resolve finds a directory in the new primary by its names. It follows no symbolic link.
func (r *rescuer) resolve(ctx context.Context, dir *node, create bool) (objstore.Ino, error) {
	if dir.parent == nil {
		return rootDir, nil
	}
	parent, err := r.resolve(ctx, dir.parent, create)
	if err != nil {
		return 0, err
	}
	a, err := r.to.Lookup(ctx, parent, dir.name)
	if errors.Is(err, objstore.NotFound) && create {
		mkdir := r.to.Make
		if dir.attr.Ino.IsVolumeRoot() && parent.Volume() == objstore.RootVolume {
			mkdir = func(ctx context.Context, c objstore.Create) (objstore.Attr, error) { return r.makeAccount(ctx, c, dir) }
		}
		if a, err = mkdir(ctx, direct.Creation(parent, dir.name, dir.attr)); errors.Is(err, objstore.Exist) {
			a, err = r.to.Lookup(ctx, parent, dir.name)
		} else if err == nil {
			err = r.keepPrefix(ctx, dir)
		}
	}
	if err == nil && !a.IsDir() {
		return 0, fmt.Errorf("%q: %w", dir.path(), objstore.NotDir)
	}
	if err == nil && create && dir.encrypts && r.isNew(dir) {
		err = r.keepEncrypted(ctx, a.Ino)
	}
	return a.Ino, err
}

// originAttr marks an account that a rescue has created, so that a repeated run recognizes it.
const originAttr = "pillarbox.rescued"

// origin returns the value of originAttr.
func origin(top *node) string {
	id := objstore.IdentityOf(top.attr)
	return fmt.Sprint(id.Ino.Volume(), " ", id.Created)
}

func (r *rescuer) makeAccount(ctx context.Context, c objstore.Create, top *node) (objstore.Attr, error) {
	a, err := r.to.MakeAccount(ctx, c)
	if err == nil {
		err = r.to.SetXattr(ctx, objstore.SetXattr{Ino: a.Ino, Name: originAttr, Value: []byte(origin(top))})
	}
	if err == nil {
		err = r.continueAccount(ctx, a, top)
	}
	if err == nil {
		err = r.keepBucket(ctx, a.Ino, top)
	}
	return a, err
}

// keepEncrypted carries over the encryption policy of a new domain, before its accounts are created.
func (r *rescuer) keepEncrypted(ctx context.Context, dst objstore.Ino) error {
	err := r.to.SetXattr(ctx, objstore.SetXattr{Ino: dst, Name: seal.PolicyAttr, Value: []byte("1"), CreateOnly: true})
	if errors.Is(err, objstore.Exist) {
		return nil
	}
	return err
}

// isCopy reports whether a file has the attributes that copy preserves.
func isCopy(a, of objstore.Attr) bool {
	if of.IsDir() {
		return a.IsDir() && a.HasXattr
	}
	return a.Size == of.Size && (a.Mtime == of.Mtime || of.Mode&objstore.ModeType == objstore.ModeSymlink)
}

// hasCopy reports whether an earlier run has created a file in the new primary. The copy reports errors.
func (r *rescuer) hasCopy(ctx context.Context, src, dst *node) bool {
	a, err := r.to.target().Stat(ctx, dst.path())
	return err == nil && a != nil && isCopy(*a, src.attr)
}

// copy creates a file in the new primary, unless an earlier run has done so.
func (r *rescuer) copy(ctx context.Context, src, dst *node) error {
	dir, err := r.resolve(ctx, dst.parent, true)
	if err != nil || r.hasCopy(ctx, src, dst) {
		return err
	}
	if src.attr.IsDir() { // an interrupted run may have created it without its record
		_, err := r.resolve(ctx, dst, true)
		return cmp.Or(err, r.keepPrefix(ctx, dst))
	}
	file, err := r.offer(ctx, src, dst.parent)
	if err := cmp.Or(err, r.checkEncryption(ctx, src, dir)); err != nil {
		return err
	}
	file.Name = dst.name
	return r.to.target().Change(ctx, dst.parent.path(), func(d mailmerge.Dir) error { return errors.Join(file.CopyInto(ctx, d), d.Sync(ctx)) })
}

func (r *rescuer) checkEncryption(ctx context.Context, src *node, dir objstore.Ino) error {
	return mailmerge.CheckEncryption(ctx, r.from.source(), src.attr.Ino.Volume(), r.to.source(), dir.Volume())
}
