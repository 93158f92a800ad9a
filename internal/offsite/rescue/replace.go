package rescue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// replaceMessage puts a copy of src under each name of a damaged Maildir message. A hold forbids
// a write to the file itself. The names stay, and with them the UIDs and flags, because
// the text is the same. A restore instead assigns a new UID: it also replaces texts that Dovecot may have cached.
func (a *account) replaceMessage(ctx context.Context, src *node, damaged *mailmerge.Live) error {
	if err := a.prepareTarget(ctx); err != nil {
		return err
	}
	ino := damaged.Attr.Ino
	others := slices.DeleteFunc(slices.Clone(a.live.Messages), func(l *mailmerge.Live) bool { return l == damaged || inTrash(l) || l.Attr.Ino != ino })
	for _, name := range append(others, damaged) { // last, so that a repeated run finds the others
		if err := a.exchange(ctx, src, name); err != nil {
			return fmt.Errorf("replace the damaged %q: %w", name.Path, err)
		}
		a.note(&a.report.Repaired, name.Path)
	}
	return nil
}

// exchange replaces dst atomically, and updates its attributes. A plain rename would double
// a message that the user has moved meanwhile.
func (a *account) exchange(ctx context.Context, src *node, dst *mailmerge.Live) error {
	if a.opt.DryRun {
		return a.from.file(src).Digest(ctx).Err
	}
	part, err := a.to.target().Stat(ctx, path.Dir(dst.Path))
	if err != nil || part == nil {
		return cmp.Or(err, error(objstore.NotFound))
	}
	good := *src
	good.attr.Mode, good.attr.Uid, good.attr.Gid = dst.Attr.Mode, dst.Attr.Uid, dst.Attr.Gid
	// Under a hold, the damaged file enters the trash with this name.
	name := fmt.Sprintf("%.200s:damaged-%d", mailmerge.Identity(path.Base(dst.Path)), dst.Attr.Ino.Local())
	staged := nodeAt(dst.Folder(), *part).child("tmp", *part).child(name, good.attr)
	tmp, err := a.resolve(ctx, staged.parent, true)
	if err != nil {
		return err
	}
	if err := a.copy(ctx, &good, staged); err != nil {
		return err
	}
	replacement, err := a.to.Lookup(ctx, tmp, staged.name)
	if err != nil {
		return err
	}
	dir := part.Ino
	losses := a.to.OpenDir(dir)
	err = a.to.Rename(ctx, objstore.Rename{OldParent: tmp, OldName: staged.name, NewParent: dir, NewName: path.Base(dst.Path), Exchange: true})
	if err == nil {
		dst.Attr = replacement
	}
	return errors.Join(err, a.to.Remove(ctx, objstore.Remove{Parent: tmp, Name: staged.name}), a.to.SyncDir(ctx, dir, losses))
}
