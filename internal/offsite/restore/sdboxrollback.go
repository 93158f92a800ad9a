package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/mailserver/doveadm"
)

// rollBackSdbox also imports the deleted messages that could not return as files, because Dovecot has created their folder again.
// The failure of such a file stays in the report until its message is known to be live or in the copy.
func (d *dboxMerge) rollBackSdbox(ctx context.Context, old []doveadm.Row) error {
	if err := d.resyncSdbox(ctx); err != nil {
		return err
	}
	live, _, err := d.rollBack(ctx, nil)
	if err != nil {
		return err
	}
	earlier, settled := guidsOf(old), map[string]bool{}
	var newer []*merge.File
	for _, it := range d.rolledBack.LeftInTrash {
		if !it.IsDisplacedSdbox() || !mountpoint.Within(it.Path, d.box.Path) {
			continue
		}
		switch guid, err := trash.SdboxGUID(ctx, it.File().Offer()); {
		case earlier[guid] || live[guid]:
		case guid != "":
			newer = append(newer, it.File())
		case d.isInSnapshot(ctx, it.File()):
		case err != nil:
			d.report.fail(it.Path, err)
		default:
			d.report.change(snapshot.Change{Action: snapshot.Overwritten, Path: it.Path})
		}
		settled[it.Path+it.Error] = true
	}
	for _, f := range d.snapshot.Rewind.Displaced {
		guid, err := trash.SdboxGUID(ctx, f.Offer())
		if err != nil {
			return err
		} else if mountpoint.Within(f.Path(), d.box.Path) && !earlier[guid] && !live[guid] {
			newer, live[guid] = append(newer, f), true
		}
	}
	staged, err := d.stageDisplaced(ctx, newer)
	if err != nil {
		return err
	}
	d.rolledBack.LeftInTrash = slices.DeleteFunc(d.rolledBack.LeftInTrash, func(it merge.Item) bool { return settled[it.Path+it.Error] })
	return d.merge(ctx, append(old, staged...))
}

// isInSnapshot compares the times of creation, because a restored store can issue an inode number again.
func (d *dboxMerge) isInSnapshot(ctx context.Context, f *merge.File) bool {
	a, err := d.from.fs.GetAttr(ctx, f.Ino)
	return err == nil && a.Atime == f.Attr.Atime
}

// stageDisplaced adds files to their folders in the copy, and returns them as its messages.
func (d *dboxMerge) stageDisplaced(ctx context.Context, files []*merge.File) ([]doveadm.Row, error) {
	if len(files) == 0 {
		return nil, nil
	}
	slices.SortFunc(files, func(a, b *merge.File) int { return cmp.Compare(a.Attr.Mtime, b.Attr.Mtime) })
	added, err := d.addToCopy(ctx, files)
	if err != nil {
		return nil, err
	}
	return d.findNewer(ctx, "*", len(added), func(m doveadm.Row) bool { return added[d.sdboxFileOf(m)] })
}

// addToCopy gives the files free UIDs, in their order. It returns the paths that they would have in the live box.
func (d *dboxMerge) addToCopy(ctx context.Context, files []*merge.File) (map[string]bool, error) {
	owner, err := d.owner(ctx)
	if err != nil {
		return nil, err
	}
	copied, err := os.OpenRoot(d.dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = copied.Close() }() // it is a directory
	added, uid := map[string]bool{}, 0
	for _, f := range files {
		dir := strings.TrimPrefix(f.Dir.Path, d.box.Path+"/")
		if err := copied.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		var out *os.File
		var path string
		for err = fs.ErrExist; errors.Is(err, fs.ErrExist); {
			uid++
			path = filepath.Join(dir, fmt.Sprint(maildir.SdboxPrefix, uid))
			out, err = copied.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		}
		if err != nil {
			return nil, err
		}
		added[filepath.Join(d.box.Path, path)] = true
		err = errors.Join(f.Offer().ReadRange(ctx, out, 0, f.Attr.Size), out.Close())
		for ; path != "." && err == nil; path = filepath.Dir(path) {
			err = copied.Lchown(path, int(owner.Uid), int(owner.Gid))
		}
		if err != nil {
			return nil, fmt.Errorf("copy %q from the trash: %w", f.Path(), err)
		}
	}
	return added, nil
}

// findNewer has Dovecot index the messages that a rollback has added to some folders of the copy, and returns them.
func (d *dboxMerge) findNewer(ctx context.Context, folders string, added int, isAdded func(doveadm.Row) bool) ([]doveadm.Row, error) {
	if _, err := d.staged.Run(ctx, "force-resync", folders); err != nil {
		return nil, err
	}
	staged, err := d.staged.Run(ctx, "fetch", stagedFields, "all")
	if err != nil {
		return nil, err
	}
	newer := slices.DeleteFunc(staged, func(m doveadm.Row) bool { return !isAdded(m) })
	if len(newer) != added {
		d.report.fail(d.box.Path, fmt.Errorf("of its %d newer messages that were deleted, Dovecot finds %d", added, len(newer)))
	}
	for _, m := range newer {
		d.report.change(snapshot.Change{Action: snapshot.Kept, Path: d.pathOf(m.Folder), GUID: m.GUID, Returned: true})
	}
	return newer, nil
}
