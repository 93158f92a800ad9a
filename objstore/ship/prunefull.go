package ship

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/discard"
	"pillarbox/objstore/pool"
)

// Ceph, MinIO and Swift refuse even an empty object in a bucket that is over its quota, so a prune
// cannot write its lock there. It closes the location's gate instead, and deletes small batches. Once
// the provider accepts the lock, an ordinary prune does the rest.

const (
	unlockedBatch = 100
	// clockTolerance is how far this host's clock may be from the provider's. S3 rejects requests beyond it.
	clockTolerance = 15 * time.Minute
)

// errNoRoomForLock is the NoSpace of a location that refuses a lock.
var errNoRoomForLock = errors.New("the location is full")

// pruneFull is prune for a location that has refused the lock.
func (bs *Backups) pruneFull(ctx context.Context, retention time.Duration, writer string) (p Pruned, _ error) {
	if err := closeGate(ctx, bs.store); err != nil {
		return p, err
	}
	if err := bs.checkExcluded(ctx); err != nil {
		return p, err
	}
	times, err := bs.Times(ctx)
	if err != nil {
		return p, err
	}
	todo, err := bs.readTodo(ctx)
	if err != nil {
		return p, err
	}
	old, held := expiredBackups(times, time.Now(), retention)
	plan, err := bs.planSweep(ctx, times, old, todo, true)
	if err != nil {
		return p, err
	}
	if err := bs.checkListed(ctx, times); err != nil {
		return p, err
	}
	manifests, rest := plan.unused.split()
	slices.Sort(manifests) // the oldest go first
	for names := range slices.Chunk(append(manifests, rest...), unlockedBatch) {
		locked, err := bs.pruneLocked(ctx, retention, writer, true)
		if !errors.Is(err, errNoRoomForLock) {
			locked.Backups, locked.Bytes = locked.Backups+p.Backups, locked.Bytes+p.Bytes
			return locked, err
		}
		if err := bs.deleteUnlocked(ctx, times, names); err != nil {
			return p, err
		}
		for _, name := range names {
			p.Bytes += plan.unused[name]
			if strings.HasPrefix(name, backupPrefix) {
				p.Backups++
			}
		}
	}
	p.Held, p.LastCopies = held, old-plan.expired
	return p, errors.Join(bs.reportMissing(ctx, plan.missing), bs.reportDamaged(ctx, plan.damaged))
}

// deleteUnlocked deletes objects that none of the backups with the given times needs.
func (bs *Backups) deleteUnlocked(ctx context.Context, times []time.Time, names []string) error {
	batchCtx, cancel := context.WithTimeout(ctx, unlockedTime)
	defer cancel()
	if err := bs.checkUnused(batchCtx, times); err != nil {
		return err
	}
	// Manifests go first, so that an interruption leaves no incomplete backup.
	manifests := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasPrefix(name, backupPrefix) })
	err := discard.ExpiredBackups.Remove(batchCtx, bs.store, manifests)
	if err == nil {
		err = discard.ExpiredBackups.Remove(batchCtx, bs.store, names[len(manifests):])
	}
	if err != nil {
		err = fmt.Errorf("delete expired objects: %w", err)
	}
	return errors.Join(err, bs.checkAfterBatch(ctx, times))
}

// checkAfterBatch requests a repair unless it can show that no backup began during a batch.
// A backup of release 0.7 does not wait at the gate, and may have relied on an object of the batch.
func (bs *Backups) checkAfterBatch(ctx context.Context, times []time.Time) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unlockedTime)
	defer cancel()
	err := bs.checkUnused(ctx, times)
	if err == nil {
		return nil
	}
	remedy := "run one more backup after it"
	if bs.RequestRepair(ctx, nil) != nil {
		remedy += ", with --full"
	}
	return fmt.Errorf("%w; a backup that began during the prune may lack objects, so %s", err, remedy)
}

// checkUnused fails with ErrLocked if the location has a lock or a new backup. It looks
// for the lock first, because a backup releases that only after it has written its manifest.
func (bs *Backups) checkUnused(ctx context.Context, times []time.Time) error {
	if err := bs.checkExcluded(ctx); err != nil {
		return err
	}
	return bs.checkNoNewBackup(ctx, times)
}

// checkExcluded fails with ErrLocked if the location has a lock that may be valid, or had one since its gate was closed.
func (bs *Backups) checkExcluded(ctx context.Context) error {
	var renewed time.Time
	err := eachBelow(ctx, bs.store, lockPrefix, func(o pool.Object) {
		if o.Modified.After(renewed) {
			renewed = o.Modified
		}
	})
	if err != nil {
		return err
	}
	if left := time.Until(renewed.Add(lockExpiry + clockTolerance)); left > 0 {
		return fmt.Errorf("%w; if it has crashed, its lock expires in %v", ErrLocked, left.Round(time.Second))
	}
	g, err := readGate(ctx, bs.store)
	if err == nil && !g.closed() {
		return ErrLocked
	}
	return err
}

// checkNoNewBackup finds a backup that has left the gate closed, or after which a second prune has closed it again.
func (bs *Backups) checkNoNewBackup(ctx context.Context, known []time.Time) error {
	times, err := bs.sortedTimes(ctx)
	if err != nil {
		return err
	}
	for _, t := range times {
		if !slices.ContainsFunc(known, t.Equal) {
			return ErrLocked
		}
	}
	return nil
}

// split returns the names of the manifests, and of all other objects.
func (all inventory) split() (manifests, rest []string) {
	for name := range all {
		if strings.HasPrefix(name, backupPrefix) {
			manifests = append(manifests, name)
		} else {
			rest = append(rest, name)
		}
	}
	return manifests, rest
}
