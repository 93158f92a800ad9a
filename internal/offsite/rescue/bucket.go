package rescue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"

	"pillarbox/internal/host/program"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// keepBucket gives a new account the owner and the settings of a source's bucket. The record names its
// former directory, so the owner has no access until an admin grants it.
func (r *rescuer) keepBucket(ctx context.Context, dst objstore.Ino, top *node) error {
	record, _ := r.from.xattr(ctx, top.attr.Ino, objstore.S3BucketAttr) // noteBucket reports a damaged one
	if record == "" {
		return nil
	}
	return r.to.SetXattr(ctx, objstore.SetXattr{Ino: dst, Name: objstore.S3BucketAttr, Value: []byte(record)})
}

func (r *rescuer) inBucket(ctx context.Context, n *node) bool {
	owner, _ := r.from.source().BucketOwner(ctx, n.attr.Ino.Volume()) // noteBucket reports an error
	return owner != ""
}

// keepPrefix copies the records of a new directory in a bucket. Without them, it would be listed as an object.
func (r *rescuer) keepPrefix(ctx context.Context, dir *node) error {
	ino := dir.attr.Ino
	if !dir.attr.HasXattr || ino.Volume() == objstore.RootVolume || ino.IsVolumeRoot() {
		return nil
	}
	if !r.inBucket(ctx, dir) {
		return nil
	}
	return r.to.target().EditDir(ctx, dir.path(), func(to mailmerge.Inode) error { return r.from.source().CopyXattrs(ctx, ino, to) })
}

// isDirObject reports whether a directory may stand for an empty object whose key ends in a slash.
func (r *rescuer) isDirObject(ctx context.Context, n *node) bool {
	if !n.attr.IsDir() || !n.attr.HasXattr || n.attr.Ino.IsVolumeRoot() {
		return false
	}
	record, err := r.from.xattr(ctx, n.attr.Ino, objstore.S3ObjectAttr)
	return record != "" || err != nil
}

// rescueDirObject has such a directory saved, unless the target has the same object.
func (a *account) rescueDirObject(ctx context.Context, n *node) error {
	record, err := a.from.xattr(ctx, n.attr.Ino, objstore.S3ObjectAttr)
	if err = cmp.Or(err, a.locate(ctx)); err != nil {
		return err
	}
	if a.removed || a.recordAt(ctx, a.moved(n, a.target)) != record {
		a.unsaved = append(a.unsaved, n)
	}
	return nil
}

// recordAt returns the record of a directory of the new primary, or "" if it cannot.
func (a *account) recordAt(ctx context.Context, dir *node) string {
	ino, err := a.resolve(ctx, dir, false)
	if err != nil {
		return ""
	}
	record, _ := a.to.xattr(ctx, ino, objstore.S3ObjectAttr)
	return record
}

// noteBucket says how the owner of a bucket reaches the objects that are saved in a directory.
func (a *account) noteBucket(ctx context.Context, dir *node, files []*node) {
	owner, err := a.from.source().BucketOwner(ctx, a.top.attr.Ino.Volume())
	if err != nil {
		a.fail(a.top.path(), fmt.Errorf("if it is a bucket, its settings are lost: %w", err), false)
	}
	if owner == "" {
		return
	}
	bucket := a.target.path()
	if dir != a.target {
		from, to := path.Join(cmp.Or(a.opt.Mount, "MOUNT"), dir.path()), path.Join(cmp.Or(a.opt.Mount, "MOUNT"), bucket)
		a.note(&a.report.Notes, "the objects in "+dir.path()+" get their keys only after: "+program.Line("rsync -aX --ignore-existing %s %s", from+"/", to))
		a.noteTakenKeys(ctx, dir, files)
	}
	if ino, err := a.resolve(ctx, a.target, false); err != nil || ino != a.top.attr.Ino {
		grant := program.Line("pillarbox s3 grant %s %s write", path.Base(bucket), owner)
		a.note(&a.report.Notes, fmt.Sprintf("the S3 user %s owns the new bucket %s only after: %s", owner, path.Base(bucket), grant))
	}
}

// noteTakenKeys names the saved objects that a copy would skip.
func (a *account) noteTakenKeys(ctx context.Context, dir *node, files []*node) {
	for _, n := range files {
		if a.isTaken(ctx, a.moved(n, a.target)) {
			a.note(&a.report.Notes, fmt.Sprintf("another object has the key of %s, so rsync skips it; choose one before you delete that directory", a.moved(n, dir).path()))
		}
	}
}

// isTaken reports whether the new primary may have an object at a path, or in the place of a directory above it.
func (a *account) isTaken(ctx context.Context, file *node) bool {
	var there objstore.Attr
	dir, err := a.resolve(ctx, file.parent, false)
	if err == nil {
		there, err = a.to.Lookup(ctx, dir, file.name)
	}
	if err == nil && there.IsDir() && file.attr.IsDir() {
		return a.recordAt(ctx, file) != ""
	}
	return !errors.Is(err, objstore.NotFound)
}
