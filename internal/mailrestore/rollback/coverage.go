package rollback

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/objstore"
)

// checkRecords names an account whose top records something that a rollback cannot undo.
func (a *Account) checkRecords(ctx context.Context) error {
	ino, err := a.Mount.InodeOf(ctx, a.Snapshot.Path)
	if err != nil || ino == 0 {
		return err
	}
	top, err := a.Mount.Source.Stat(ctx, objstore.VolumeRoot(ino.Volume()))
	if err != nil {
		return err
	}
	return errors.Join(a.checkTrashCoverage(ctx, top), a.checkMoves(ctx, top.Changes))
}

// checkTrashCoverage names an account whose trash may lack mail that was deleted or replaced after the requested time.
// Nothing else has the mail that arrived after the snapshot.
func (a *Account) checkTrashCoverage(ctx context.Context, top merge.Inode) error {
	complete, err := a.trashCompleteSince(ctx, top)
	timeOf := func(nanos int64) string { return time.Unix(0, nanos).UTC().Format(time.RFC3339) }
	switch {
	case err != nil:
		return err
	case top.NoTrash:
		a.reportTrashGap("its trash is off")
	case top.PreservedSince == 0:
		a.reportTrashGap("a mount or an OSD awaits its upgrade, and keeps no overwritten mail")
	case top.PreservedSince > a.AsOf.UnixNano():
		a.reportTrashGap(fmt.Sprintf("the store has kept overwritten mail only since its upgrade at %s", timeOf(top.PreservedSince)))
	case complete > a.At.UnixNano():
		a.reportTrashGap(fmt.Sprintf("its trash does not reach back to that time, but only to %s", timeOf(complete)))
	case top.Purged >= a.At.UnixNano():
		a.reportTrashGap("its trash was purged or evicted")
	}
	return nil
}

// trashCompleteSince also considers the rules of a domain that the account has left.
func (a *Account) trashCompleteSince(ctx context.Context, top merge.Inode) (int64, error) {
	earlier, err := a.Snapshot.FS.GetAttr(ctx, a.Snapshot.Top)
	if err != nil || earlier.Parent == top.Attr.Parent {
		return top.CompleteSince, err
	}
	domain, err := a.Mount.Source.Stat(ctx, earlier.Parent)
	if objstore.Gone(err) {
		return top.CompleteSince, nil
	}
	return max(top.CompleteSince, domain.CompleteSince), err
}

func (a *Account) reportTrashGap(cause string) {
	a.Result.add(snapshot.Change{
		Action: snapshot.Unverified, Path: a.Snapshot.Path,
		Error: cause + ", so mail that arrived after the backup may be missing or changed",
	})
}
