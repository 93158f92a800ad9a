package trash

import (
	"context"
	"fmt"
	"time"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// checkOneOwner refuses to hand over the mail of several people who have had one address. It
// precedes all changes, because the trash of the present account comes first. It also refuses if
// an account is unavailable, because that account may return in time for the restore.
func (r *restorer) checkOneOwner(ctx context.Context) error {
	if !r.To.IsPath() || r.SameOwner {
		return nil
	}
	newest := map[string]mailmerge.Owner{}
	err := r.trash.eachSelectedTree(ctx, func(t *tree) error {
		if files, _ := r.Selected(t.Tree); len(files) == 0 || t.Volume == objstore.RootVolume {
			return nil
		}
		return r.compareOwner(ctx, t, newest)
	})
	if isOutage(err) {
		return fmt.Errorf("nothing was restored, because --to with a path must first check the owner of each account: %w", err)
	}
	return err
}

// compareOwner compares a volume with the newest one at its path, or else notes it as that.
func (r *restorer) compareOwner(ctx context.Context, t *tree, newest map[string]mailmerge.Owner) error {
	owner, err := r.OwnerOf(ctx, t.Top.Path, objstore.VolumeRoot(t.Volume))
	if err != nil {
		return err
	}
	newer, seen := newest[t.Top.Path]
	if !seen {
		newest[t.Top.Path] = owner
	} else if !mailmerge.SameOwner(owner, newer, mailmerge.Past{}) {
		return fmt.Errorf("%q: %w; otherwise select one person's mail with --until or --since; the earlier account was removed at %s",
			t.Top.Path, mailmerge.ErrOtherOwner, time.Unix(0, t.Top.Deleted).Format(time.DateTime))
	}
	return nil
}
