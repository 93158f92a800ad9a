package shipping

import (
	"context"
	"fmt"
	"time"

	"pillarbox/internal/core/moncmd"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

// minShare is how many bytes each backup verifies at least.
const minShare = 64 << 20

// verification is the progress of reading a location's objects back, a share after each backup.
type verification struct {
	Next  objstore.VolumeID `json:"next"`
	Last  time.Time         `json:"last"`           // of the last share
	Began time.Time         `json:"began"`          // of this round
	Whole time.Time         `json:"whole,omitzero"` // everything was read or written after it
}

// share returns how many of a backup's bytes are due.
func (v verification) share(bytes int64, now time.Time) int64 {
	if v.Last.IsZero() {
		return minShare
	}
	return max(minShare, int64(float64(bytes)*min(1, float64(now.Sub(v.Last))/float64(moncmd.VerifyPeriod))))
}

// writeVerified writes a backup, and verifies a share of it. If that finds damage, it writes a
// second one, which looks for every object and uploads the damaged ones again.
func (s BackupStore) writeVerified(ctx context.Context, opt ship.BackupOptions, v *verification) (*ship.Backups, *ship.Backup, error) {
	for repaired := false; ; repaired = true {
		b, err := s.write(ctx, opt)
		if err != nil {
			return nil, nil, err
		}
		backups, err := ship.OpenBackups(ctx, opt.Store, opt.Keys)
		if err != nil {
			return nil, nil, fmt.Errorf("the backup is written, but its location cannot be read: %w", err)
		}
		now := time.Now()
		if v.Next != 0 && now.Sub(v.Began) > moncmd.VerifyPeriod*3/2 { // backups have paused, so everything is due
			v.Next, v.Last = 0, v.Began
		}
		damaged, next, err := backups.VerifySome(ctx, b, v.Next, v.share(b.Bytes, now))
		switch {
		case err != nil:
			return nil, nil, fmt.Errorf("the backup is written, but cannot be verified: %w", err)
		case len(damaged) == 0:
			if v.Next == 0 {
				v.Began = now
			}
			if v.Next, v.Last = next, now; next == 0 {
				v.Whole = v.Began
			}
			return backups, b, nil
		case repaired:
			return nil, nil, fmt.Errorf("object %s is damaged even after a repair; check the location, and run 'pillarbox backup verify': %w", damaged[0], objstore.Corrupt)
		}
		s.Log.Warn("the location has lost or damaged objects; uploading them again; run 'pillarbox backup verify' for the earlier backups", "objects", len(damaged), "first", damaged[0])
		if err := backups.RequestRepair(ctx, damaged); err != nil {
			return nil, nil, err
		}
	}
}
