package rollback

import (
	"cmp"
	"context"
	"slices"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/objstore"
)

// deletion identifies a message in the trash.
type deletion struct {
	ino  objstore.Ino
	name string
}

// readTrash precedes the return of any entry.
func (a *Account) readTrash(ctx context.Context, bin *trash.Mount) error {
	entries, err := bin.Entries(ctx, a.Snapshot.Top.Volume())
	if err != nil && !objstore.Gone(err) {
		return err
	}
	r := a.Snapshot.Rewind
	r.Deleted = a.deletedBefore(entries)
	r.Trash = slices.DeleteFunc(entries, func(e objstore.TrashEntry) bool { return e.Deleted < a.AsOf.UnixNano() })
	return nil
}

// wasRemovedBefore reports whether the trash shows that the account was gone at the requested time.
func (a *Account) wasRemovedBefore(ctx context.Context, bin *trash.Mount) (bool, error) {
	entries, err := bin.Entries(ctx, objstore.RootVolume)
	return slices.ContainsFunc(entries, func(e objstore.TrashEntry) bool { return e.Ino == a.Snapshot.Top && e.Deleted < a.At.UnixNano() }), err
}

// deletedBefore returns snapshot.Rewind.Deleted. Entries are sorted by time.
func (a *Account) deletedBefore(entries []objstore.TrashEntry) func(objstore.Ino, string) bool {
	early := map[deletion]bool{}
	for _, e := range entries {
		at := time.Unix(0, e.Deleted)
		early[deletion{e.Ino, mailmerge.Identity(e.Name)}] = at.After(a.AsOf) && at.Before(a.At)
	}
	return func(ino objstore.Ino, name string) bool { return early[deletion{ino, mailmerge.Identity(name)}] }
}

// emptyBin returns the mail that was deleted since the requested time. The files of an mdbox would not fit its live indexes.
func (a *Account) emptyBin(ctx context.Context, bin *trash.Mount) error {
	r, err := bin.Restore(ctx, merge.RestoreOptions{
		Period: merge.Period{Since: a.At}, OverwrittenSince: a.AsOf, Except: a.Snapshot.Rewind.Mdboxes, SameOwner: a.SameOwner, ForRollback: true,
		DovecotConf: a.DovecotConf, Progress: func(int64, int64) {},
	})
	a.Result.LeftInTrash, a.hasReturned = r.Failed, len(r.Restored)+r.Directories > 0
	a.Result.FromTrash = slices.DeleteFunc(r.Restored, func(it merge.Item) bool { return !it.IsMessage() && !maildir.IsDboxFile(it.Path) })
	a.Snapshot.Rewind.Returned = map[string]objstore.Ino{}
	for _, it := range a.Result.FromTrash {
		text := it.File().Offer()
		a.Snapshot.Rewind.Returned[it.Path] = cmp.Or(text.EarlierTextOf, text.Entry)
	}
	return err
}
