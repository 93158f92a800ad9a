package tier

import (
	"slices"
	"testing"
	"time"

	"pillarbox/internal/core/erasure"
	"pillarbox/objstore"
)

// batch is how many files of fakeStore.small are worth a listing.
const batch = objstore.SpreadBatch/1000 + 1

// newSpreadingStore has four disks, no tier rule, and the bucket 1.
func newSpreadingStore(t *testing.T) *fakeStore {
	s := newFakeStore(t)
	s.cm.Tier, s.cm.Pools[0].Size = nil, 3
	s.cm.OSDs = slices.Repeat([]objstore.OSDInfo{{In: true, Weight: 1}}, 4)
	s.apply(objstore.SetXattr{Ino: objstore.VolumeRoot(1), Name: objstore.S3BucketAttr, Value: []byte("{}")})
	return s
}

func (s *fakeStore) packAll(inos []objstore.Ino) {
	for part := range slices.Chunk(inos, 1000) {
		s.pack(hot, part)
	}
}

func TestBucketSpreadsInBatches(t *testing.T) {
	s := newSpreadingStore(t)
	s.small(2, batch, age) // an ordinary account
	due := s.small(1, batch-1, 0)
	s.large(cold, 0)
	s.lists(worker)
	due = append(due, s.small(1, 1, -time.Hour)...)
	s.lists(objstore.ColdQuery{Worker: 1}) // log shipping may omit the data pool
	s.lists(objstore.ColdQuery{Worker: 1, From: 1, Only: true, Spread: true}, due...)
	s.lists(objstore.ColdQuery{Worker: 2, Spread: true}) // the first worker is still busy
	s.lists(worker, due...)                              // and has failed
	s.lists(worker)                                      // a second failure delays the next attempt
	s.clock.Advance(objstore.MaxTierPoll)
	s.packAll(due)
	s.lists(worker)

	due = s.small(1, batch, 0)
	before := s.views
	s.lists(worker, due...)
	if reads, most := s.views-before, 4*batch/scanBatch; reads > most {
		t.Errorf("%d reads for a second batch, want at most %d", reads, most)
	}
}

func TestSpreadingYields(t *testing.T) {
	top := objstore.VolumeRoot(1)
	for name, c := range map[string]struct {
		arrange func(*objstore.Map)
		pool    int
	}{
		"by default":  {func(*objstore.Map) {}, hot},
		"three disks": {func(m *objstore.Map) { m.OSDs[0].In = false }, 0},
		"tiering off": {func(m *objstore.Map) { m.Tier.Set(objstore.TierRule{Dir: objstore.VolumeRoot(0)}) }, 0},
		"rule for small bodies": {func(m *objstore.Map) {
			m.Tier.Set(objstore.TierRule{Dir: top, Pool: cold, Seconds: 1e6, SmallOnly: true})
		}, 0},
		"rule for cold mail": {func(m *objstore.Map) { m.Tier.Set(objstore.TierRule{Dir: top, Pool: cold, Seconds: 1e6}) }, hot},
		"pool rule":          {func(m *objstore.Map) { m.Rules = []objstore.PoolRule{{Dir: top, Pool: cold}} }, cold},
		"external pool rule": {func(m *objstore.Map) { m.Rules = []objstore.PoolRule{{Dir: top, Pool: cloud}} }, hot},
		"hold":               {func(m *objstore.Map) { m.Holds = objstore.Holds{{Dir: top, Seconds: 1}} }, 0},
	} {
		s := newSpreadingStore(t)
		s.small(1, batch, 0)
		c.arrange(s.cm)
		q, pool := objstore.ColdQuery{Worker: 1, Spread: true, SkipHeld: true}, 0
		for pool == 0 {
			page := s.page(q)
			if pool, q.From = page.Pool, page.Next; q.From == 0 {
				break
			}
		}
		if pool != c.pool {
			t.Errorf("%s: the bodies move to pool %d, want %d", name, pool, c.pool)
		}
	}
}

func TestVeryLargeAccountSpreadsOldMail(t *testing.T) {
	s := newSpreadingStore(t)
	old := s.small(2, batch, 2*day)
	s.small(2, 1, time.Hour)
	ino := s.small(2, 1, 0)[0]
	for off := uint64(0); off < objstore.SpreadAccountSize; off += objstore.ChunkSize {
		e := objstore.Extent{Off: off, Len: objstore.ChunkSize, Kind: objstore.Pooled, Chunk: s.chunk(hot, ino, uint32(off/objstore.ChunkSize))}
		s.apply(objstore.Write{Ino: ino, Size: e.End(), Extents: []objstore.Extent{e}})
	}
	s.lists(worker, old...)
}

func TestSpreadPacksAreErased(t *testing.T) {
	s := newSpreadingStore(t)
	s.rule(1, cold, 400*day) // it must not take young mail out of a sparse pack
	inos := s.small(1, 10, 0)
	s.pack(hot, inos)
	s.lists(worker)
	s.purge(inos[0])
	s.clock.Advance(day)
	if page := s.page(worker); page.Pool != hot || len(page.Files) != 9 {
		t.Fatalf("%d files of a pack with deleted text move to pool %d", len(page.Files), page.Pool)
	}
	s.pack(hot, inos[1:])
	s.lists(worker)
	s.purge(inos[1])
	s.clock.Advance(day)
	s.lists(worker)
	s.clock.Advance(erasure.Delay)
	s.lists(worker, inos[2:]...)
}
