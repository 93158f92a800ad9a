package snapshot

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// Of a message's files, the original has the oldest mtime, unless a script has set that. It also has the lowest inode number,
// which a volume issues in ascending order, unless a restore has copied it. Where the two orders disagree, the rollback names the message.

func byCreation(a, b objstore.Attr) int { return cmp.Compare(a.Ino, b.Ino) }

// checkReplaced names a message whose name another file has had, if that one may have the delivered text.
func (t *twins) checkReplaced(ctx context.Context, l *mailmerge.Live) error {
	name := filepath.Base(l.Path)
	if t.keptName[l] || !mailmerge.IsDeliveryName(name) {
		return nil
	}
	live, former := t.namesakesOf(l, t.former)
	if len(former) == 0 {
		return nil
	}
	first := slices.MinFunc(former, byCreation)
	for _, other := range live {
		if other.Attr.Ino >= first.Ino {
			continue
		} else if isEdit, err := t.mayBeEditOf(ctx, first, other); isEdit || err != nil {
			return err
		}
	}
	if isLive, err := t.hasTextOf(ctx, first, live); isLive || err != nil {
		return err
	}
	t.name(l, "it has replaced a file with another text; see 'pillarbox trash ls', and return that with 'pillarbox trash restore --to FOLDER'")
	return nil
}

// hasTextOf reports whether one of some files may have the first text of another. If that text has left the trash,
// it has returned, or else the check of the trash's coverage reports the loss.
func (t *twins) hasTextOf(ctx context.Context, file objstore.Attr, among []*mailmerge.Live) (bool, error) {
	if _, err := t.mount.Source.Stat(ctx, file.Ino); objstore.Gone(err) {
		return true, nil
	}
	texts, err := t.mount.EarlierTexts(ctx, file.Ino, t.tree.snapshot.Rewind.Since)
	if err != nil || texts.Lost {
		return true, err
	}
	for _, other := range among {
		if differs, err := t.differ(ctx, other.Attr, append(texts.Copies, file)[0]); err != nil || !differs {
			return true, err
		}
	}
	return false, nil
}

// mayBeEditOf is false if an older file was another message before it took the name of a deleted one.
func (t *twins) mayBeEditOf(ctx context.Context, deleted objstore.Attr, older *mailmerge.Live) (bool, error) {
	name := filepath.Base(older.Path)
	if mailmerge.WasNamedLater(name, older.Attr) && !mailmerge.WasNamedLater(name, deleted) && older.Attr.Size != deleted.Size {
		return false, nil
	}
	one, err := t.deliveryOf(ctx, older)
	if err != nil {
		return false, err
	}
	other, err := t.deliveryOf(ctx, &mailmerge.Live{Attr: deleted})
	return one != "" && one == other, err
}
