package ship

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
)

// slowUplink takes 20 hours for each body, and is down for the first two minutes of each day but the first.
type slowUplink struct {
	pool.Store
	since time.Time
}

func (s slowUplink) isDown() bool {
	up := time.Since(s.since)
	return up > day && up%day < 2*time.Minute
}

func (s slowUplink) Put(ctx context.Context, name string, data []byte) error {
	for end := time.Now().Add(20 * time.Hour); pool.IsBody(name) && time.Now().Before(end) && !s.isDown(); pool.Progress(ctx) {
		if err := wait.Sleep(ctx, 20*time.Second); err != nil {
			return errors.Join(objstore.Unavailable, err)
		}
	}
	if s.isDown() {
		return objstore.Unavailable
	}
	return s.Store.Put(ctx, name, data)
}

func TestFirstBackupTakesAWeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBackupBench(t)
		b.opt.Store = layer.Retry(slowUplink{b.opt.Store, time.Now()})
		for range 8 * transfers {
			b.add()
		}
		began := time.Now()
		b.backUp()
		if took := time.Since(began); took < 7*day {
			t.Errorf("the backup took only %v", took)
		}
	})
}

// overQuota refuses all uploads, even empty ones, until some objects are deleted.
type overQuota struct {
	pool.Store
	excess   int
	onDelete func()
}

func (s *overQuota) Put(ctx context.Context, name string, data []byte) error {
	if s.excess > 0 {
		return objstore.NoSpace
	}
	return s.Store.Put(ctx, name, data)
}

func (s *overQuota) Delete(ctx context.Context, names []string) error {
	if !isBackupObject(names[0]) { // markers take no room
		return s.Store.Delete(ctx, names)
	}
	if s.excess -= len(names); s.onDelete != nil {
		s.onDelete()
	}
	return s.Store.Delete(ctx, names)
}

// withExpiredBackup returns a bench with two backups, of which the older has bodies of its own.
func withExpiredBackup(t *testing.T, bodies int) (*backupBench, *overQuota) {
	b := newBackupBench(t)
	bucket := &overQuota{Store: b.opt.Store}
	b.opt.Store = bucket
	var ids []objstore.ChunkID
	for range bodies {
		ids = append(ids, b.add())
	}
	b.backUp()
	time.Sleep(time.Minute)
	for _, id := range ids {
		b.rewrite(id)
	}
	b.backUp()
	time.Sleep(time.Minute)
	return b, bucket
}

func TestPruneOverQuota(t *testing.T) {
	for name, excess := range map[string]int{"room after one batch": 1, "never room": 1 << 20} {
		synctest.Test(t, func(t *testing.T) {
			const bodies = 2 * unlockedBatch
			b, bucket := withExpiredBackup(t, bodies)
			before, err := listObjects(t.Context(), bucket)
			must(t, err)
			bucket.excess = excess
			pruned, err := b.open().Prune(t.Context(), time.Second, "prune")
			must(t, err)
			after, err := listObjects(t.Context(), bucket)
			must(t, err)
			var freed int64
			for name, size := range before {
				if isBackupObject(name) {
					freed += size - after[name]
				}
			}
			if pruned.Backups != 1 || pruned.Bytes != freed || len(after) > len(before)-bodies {
				t.Errorf("%s: %+v; %d bytes were freed, and %d of %d objects remain", name, pruned, freed, len(after), len(before))
			}
			bucket.excess = 0
			if again, err := b.open().Prune(t.Context(), time.Second, "prune"); err != nil || again != (Pruned{}) { // it checks the newest backup
				t.Errorf("%s: the next prune: %+v, %v", name, again, err)
			}
		})
	}
}

func TestPruneOverQuotaYieldsToBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, bucket := withExpiredBackup(t, 3)
		must(t, bucket.Store.Put(t.Context(), lockPrefix+"backup", nil))
		bucket.excess = 1
		if _, err := b.open().Prune(t.Context(), time.Second, "prune"); !errors.Is(err, ErrLocked) || bucket.excess != 1 {
			t.Fatalf("beside a running backup: %v", err)
		}
	})
}

// The bucket gets room while a slow deletion is under way, and a backup begins.
func TestBackupWaitsForUnlockedPrune(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, bucket := withExpiredBackup(t, 2*unlockedBatch)
		var backup sync.WaitGroup
		var seen []string
		bucket.excess = 1 << 20
		bucket.onDelete = sync.OnceFunc(func() {
			backup.Go(func() {
				err := withLock(t.Context(), bucket.Store, "backup", func(*lock) error {
					seen = b.objects(bodyPrefix)
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
			time.Sleep(unlockedTime - time.Second)
		})
		_, err := b.open().Prune(t.Context(), time.Second, "prune")
		backup.Wait()
		if left := b.objects(bodyPrefix); !errors.Is(err, ErrLocked) || len(left) != len(seen) {
			t.Errorf("the backup has seen %d bodies, and %d remain; the prune returns %v", len(seen), len(left), err)
		}
		if g, err := readGate(t.Context(), bucket); err != nil || g.closed() {
			t.Errorf("the gate after the backup: %+v, %v", g, err)
		}
	})
}

// Release 0.7 writes its lock during the only batch, and does not wait at the gate.
func TestUnlockedPruneNoticesBackupWithoutGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, bucket := withExpiredBackup(t, 3)
		bucket.excess = 1
		bucket.onDelete = func() { must(t, bucket.Store.Put(t.Context(), lockPrefix+"backup", nil)) }
		_, err := b.open().Prune(t.Context(), time.Second, "prune")
		if repairs := b.objects(repairPrefix); !errors.Is(err, ErrLocked) || len(repairs) != 1 {
			t.Errorf("the prune returns %v, with the repair requests %q", err, repairs)
		}
	})
}

func TestPruneOverQuotaNeedsGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, bucket := withExpiredBackup(t, 3)
		must(t, bucket.Store.Delete(t.Context(), []string{gateFrame, gateOpen}))
		bucket.excess = 1
		if _, err := b.open().Prune(t.Context(), time.Second, "prune"); !errors.Is(err, objstore.NoSpace) || bucket.excess != 1 {
			t.Errorf("in a location of release 0.7: %v", err)
		}
	})
}
