package rollback

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/objstore"
)

// checkMoves names an account to or from which a program has moved files since the snapshot. The copies stay where they are.
func (a *Account) checkMoves(ctx context.Context, live mailmerge.Changes) error {
	top, err := a.Snapshot.FS.GetAttr(ctx, a.Snapshot.Top)
	if err != nil {
		return err
	}
	earlier, err := a.Snapshot.Changes(ctx, top)
	if err != nil {
		return err
	}
	report := func(move, known objstore.Move, format string) {
		if move == known || move == (objstore.Move{}) {
			return
		}
		when := time.Unix(0, move.Time).UTC().Format(time.RFC3339)
		a.Result.add(snapshot.Change{Action: snapshot.Unverified, Path: a.Snapshot.Path, Error: fmt.Sprintf(format, a.pathOf(ctx, move.Other), when)})
	}
	report(live.MovedOut, earlier.MovedOut, "a program has moved files from it to other accounts, last to %s at %s; delete the copies there")
	report(live.MovedIn, earlier.MovedIn, "a program has moved files of other accounts into it, last from %s at %s; they are listed as kept, beside its own newer mail, so find and delete them")
	return nil
}

func (a *Account) pathOf(ctx context.Context, account objstore.VolumeID) string {
	path, err := a.Mount.Source.PathOf(ctx, objstore.VolumeRoot(account))
	if err != nil || account == objstore.RootVolume { // it may be removed, and the record damaged
		return "an account that cannot be found"
	}
	return fmt.Sprintf("%q", filepath.Join(a.Mount.Root(), path))
}
