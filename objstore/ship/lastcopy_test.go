package ship

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

func TestPruneKeepsLastCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStampedStore(t)
		night := func(wantKept ...time.Time) time.Time {
			t.Helper()
			newest := s.write().Time
			time.Sleep(time.Minute)
			p, err := s.open().Expire(t.Context(), time.Second, "test")
			must(t, err)
			times, err := s.open().Times(t.Context())
			must(t, err)
			if p.LastCopies != len(wantKept) || !slices.EqualFunc(times, append(wantKept, newest), time.Time.Equal) {
				t.Fatalf("pruned %+v, leaving %v; want the newest and %v", p, times, wantKept)
			}
			if damaged := s.damagedObjects(); len(damaged) > 0 {
				t.Fatalf("the remaining backups lack %q", damaged)
			}
			return newest
		}
		first := s.deliverLarge(1)
		night()
		whole := night()

		first = s.rewrite(first) // as if it had moved to a pool that then fails
		delete(s.chunks, first)
		second := s.deliverLarge(1)
		night(whole)
		hasSecond := night(whole) // the same gap keeps no further backup

		s.rewrite(first) // the count of unreadable chunks stays 1
		second = s.rewrite(second)
		delete(s.chunks, second)
		night(whole, hasSecond)

		s.rewrite(second)
		night()
	})
}

func TestDamagedBackupReplacesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBackupBench(t)
		id := b.add()
		b.backUp()
		time.Sleep(time.Minute)
		id = b.rewrite(id)
		b.backUp()
		time.Sleep(time.Minute)
		must(t, b.opt.Store.Delete(t.Context(), []string{bodyName(id, uint32(len(b.chunks[id])))}))
		if _, err := b.open().Prune(t.Context(), time.Second, "test"); !errors.Is(err, ErrIncomplete) {
			t.Errorf("got %v, want ErrIncomplete", err)
		}
		p, err := b.open().Expire(t.Context(), time.Second, "test")
		if left := b.objects(backupPrefix); !errors.Is(err, ErrIncomplete) || p.LastCopies != 1 || len(left) != 2 {
			t.Errorf("pruned %+v, %v, leaving %q", p, err, left)
		}
	})
}

// A full disk has no room for the repair until a prune has run.
func TestSharedDamageAllowsPruning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBackupBench(t)
		id := b.add()
		for range 3 {
			b.add()
			b.backUp()
			time.Sleep(time.Minute)
		}
		must(t, b.open().RequestRepair(t.Context(), []string{bodyName(id, uint32(len(b.chunks[id])))}))
		if p, err := b.open().Prune(t.Context(), time.Second, "test"); err != nil || p.Backups != 2 {
			t.Errorf("pruned %+v, %v", p, err)
		}
	})
}

func TestUnreadableManifestKeepsLastCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStampedStore(t)
		id := s.deliverLarge(1)
		whole := backupName(s.write().Time)
		time.Sleep(time.Minute)
		delete(s.chunks, s.rewrite(id))
		s.write()
		time.Sleep(time.Minute)
		must(t, s.opt.Store.Put(t.Context(), whole, []byte("the error page of a proxy")))
		bodies := len(s.objects(bodyPrefix))
		if p, err := s.open().Expire(t.Context(), time.Second, "test"); err != nil || p.LastCopies != 1 || len(s.objects(bodyPrefix)) != bodies {
			t.Errorf("pruned %+v, %v", p, err)
		}
	})
}

func TestPruneReadsTheReplacingBackups(t *testing.T) {
	const backups = 4
	for damaged := 1; damaged < backups; damaged++ {
		synctest.Test(t, func(t *testing.T) {
			b := newBackupBench(t)
			id := b.add()
			for i := range backups {
				id = b.rewrite(id)
				b.backUp()
				time.Sleep(time.Minute)
				if i >= backups-damaged {
					must(t, b.opt.Store.Put(t.Context(), bodyName(id, uint32(len(b.chunks[id]))), b.chunks[id]))
				}
			}
			p, err := b.open().Prune(t.Context(), time.Second, "test")
			if !errors.Is(err, objstore.Corrupt) || p.Backups != backups-1-damaged || p.LastCopies != damaged {
				t.Errorf("with the last %d backups damaged: pruned %+v, %v", damaged, p, err)
			}
		})
	}
}
