package tier

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"

	"pillarbox/objstore"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/volume"
)

const (
	hot, cold, cloud = 1, 2, 3 // pools
	day              = 24 * time.Hour
	age              = 40 * day
)

// fakeStore is one group with two accounts, and a rule for the whole store.
type fakeStore struct {
	t         *testing.T
	clock     *clockwork.FakeClock
	cm        *objstore.Map
	view      volume.MapView
	views     int
	count     uint64
	scheduler *Scheduler
}

func newFakeStore(t *testing.T) *fakeStore {
	s := &fakeStore{t: t, clock: clockwork.NewFakeClock(), cm: &objstore.Map{Pools: []objstore.Pool{
		{Kind: objstore.MetaPool, PGs: 1}, {ID: hot, Kind: objstore.DataPool}, {ID: cold, Kind: objstore.DataPool},
		{ID: cloud, Kind: objstore.DataPool, Outside: &objstore.Outside{}},
	}}}
	s.rule(0, cold, age)
	s.scheduler = New(s, s.clock, slog.New(slog.NewTextHandler(t.Output(), nil)))
	for vol := range objstore.VolumeID(3) {
		s.apply(objstore.InitVolume{Vol: vol, Parent: objstore.VolumeRoot(0), Mode: objstore.ModeDir})
	}
	return s
}

func (s *fakeStore) Map() *objstore.Map                          { return s.cm }
func (s *fakeStore) Volumes(uint32) ([]objstore.VolumeID, error) { return volume.Volumes(&s.view) }

func (s *fakeStore) View(_ uint32, fn func(volume.View) error) error {
	s.views++
	return fn(&s.view)
}

func (s *fakeStore) Summary(_ uint32, vol objstore.VolumeID) (Summary, error) {
	u, err := volume.QuotaUsage(&s.view, vol)
	_, noRecord := volume.GetXattr(&s.view, objstore.VolumeRoot(vol), objstore.S3BucketAttr)
	return Summary{Domain: objstore.VolumeRoot(0), Bytes: u.Used.Bytes, Bucket: noRecord == nil}, err
}

func (s *fakeStore) rule(vol objstore.VolumeID, pool int, age time.Duration) {
	s.cm.Tier.Set(objstore.TierRule{Dir: objstore.VolumeRoot(vol), Pool: pool, Seconds: int64(age / time.Second)})
}

func (s *fakeStore) apply(c objstore.Change) objstore.Ino {
	s.t.Helper()
	delta, res, err := volume.Apply(&s.view, c, s.clock.Now().UnixNano())
	if err != nil {
		s.t.Fatal(err)
	}
	s.view.Apply(delta)
	return res.Attr.Ino
}

func (s *fakeStore) chunk(pool int, ino objstore.Ino, index uint32) objstore.ChunkID {
	s.count++
	return objstore.ChunkID{Ino: ino, Index: index, Version: objstore.PooledVersion(pool, 1, s.count)}
}

// small adds n files with small bodies.
func (s *fakeStore) small(vol objstore.VolumeID, n int, age time.Duration) (inos []objstore.Ino) {
	for range n {
		inos = append(inos, s.file(vol, age, func(objstore.Ino) objstore.Extent {
			return objstore.Extent{Len: 1000, Kind: objstore.Resident, Data: make([]byte, 1000)}
		}))
	}
	return inos
}

// large adds a file with one chunk at an offset.
func (s *fakeStore) large(pool int, off uint64) objstore.Ino {
	return s.file(1, 2*age, func(ino objstore.Ino) objstore.Extent {
		return objstore.Extent{Off: off, Len: 100_000, Kind: objstore.Pooled, Chunk: s.chunk(pool, ino, uint32(off/objstore.ChunkSize))}
	})
}

func (s *fakeStore) file(vol objstore.VolumeID, age time.Duration, extent func(objstore.Ino) objstore.Extent) objstore.Ino {
	s.count++
	ino := s.apply(objstore.Create{Parent: objstore.VolumeRoot(vol), Name: "new", Mode: objstore.ModeRegular})
	s.apply(objstore.Rename{OldParent: objstore.VolumeRoot(vol), OldName: "new", NewParent: objstore.VolumeRoot(vol), NewName: fmt.Sprint(ino)})
	e := extent(ino)
	s.apply(objstore.Write{Ino: ino, Size: e.End(), Extents: []objstore.Extent{e}, Mtime: s.clock.Now().Add(-age).UnixNano()})
	return ino
}

// pack moves small files of volume 1 into one pack.
func (s *fakeStore) pack(pool int, inos []objstore.Ino) {
	s.t.Helper()
	c := objstore.Pack{Vol: 1, To: s.chunk(pool, objstore.PackIno(1), objstore.PackIndex(len(inos), 1000*len(inos)))}
	for i, ino := range inos {
		list, err := volume.Extents(&s.view, ino, 0, 1000)
		if err != nil {
			s.t.Fatal(err)
		}
		c.Moves = append(c.Moves, objstore.PackMove{Ino: ino, From: list[0].Chunk, FromOff: list[0].ChunkOff, Len: 1000, Off: uint32(1000 * i)})
	}
	s.apply(c)
}

func (s *fakeStore) unlink(ino objstore.Ino) {
	s.apply(objstore.Remove{Parent: objstore.VolumeRoot(ino.Volume()), Name: fmt.Sprint(ino)})
}

func (s *fakeStore) purge(inos ...objstore.Ino) {
	for _, ino := range inos {
		s.unlink(ino)
	}
	s.apply(objstore.Purge{Vol: 1, Inos: inos})
}

func (s *fakeStore) page(q objstore.ColdQuery) objstore.ColdPage {
	s.t.Helper()
	page, err := s.scheduler.Page(0, q)
	if err != nil || len(page.Files) > objstore.MaxColdFiles {
		s.t.Fatalf("a page of %d files: %v", len(page.Files), err)
	}
	return page
}

// lists checks the files of one sweep.
func (s *fakeStore) lists(q objstore.ColdQuery, want ...objstore.Ino) {
	s.t.Helper()
	var got []objstore.Ino
	for {
		page := s.page(q)
		for _, f := range page.Files {
			got = append(got, f.Ino)
		}
		if q.From = page.Next; q.From == 0 {
			break
		}
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("listed %v, want %v", got, want)
	}
}

var worker = objstore.ColdQuery{Worker: 1, Spread: true}

func TestSelectsColdNamedFiles(t *testing.T) {
	s := newFakeStore(t)
	s.rule(2, 0, 0)
	s.small(0, 1, 2*age) // outside the accounts
	s.small(2, 1, 2*age) // tiering is off
	s.small(1, 1, age-time.Second)
	s.unlink(s.small(1, 1, 2*age)[0])
	s.large(cold, 0)
	due := append(s.small(1, 1, age+day), s.large(hot, 0), s.large(hot, 2*objstore.PackSpan))
	s.lists(worker, due...)
}

func TestIdleVolumeIsScannedOncePerInterval(t *testing.T) {
	s := newFakeStore(t)
	young := s.small(1, 1, age-day)
	s.lists(worker)
	before := s.views
	if s.lists(worker); s.views != before {
		t.Errorf("%d reads of volumes whose cutoff has not changed", s.views-before)
	}
	s.clock.Advance(2 * day)
	s.lists(worker, young...)
	s.lists(worker)
	s.clock.Advance(objstore.MaxTierPoll) // the worker has not moved it
	s.lists(worker, young...)
}

func TestNewRuleAppliesAtOnce(t *testing.T) {
	s := newFakeStore(t)
	files := s.small(1, 1, 5*day)
	s.lists(worker)
	s.rule(1, cold, day)
	s.lists(worker, files...)
}

func TestRepacking(t *testing.T) {
	for _, tc := range []struct {
		name         string
		pool, purged int
		due, moves   bool
	}{
		{"three quarters left", cold, 2, false, false},
		{"sparse", cold, 3, false, true},
		{"small, beside a due body", cold, 1, true, true},
		{"in another pool", hot, 1, false, true},
		{"external, half left", cloud, 4, false, false},
		{"external, sparse", cloud, 5, false, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newFakeStore(t)
			s.apply(objstore.SetXattr{Ino: objstore.VolumeRoot(1), Name: seal.KeyAttr, Value: []byte("wrapped")})
			s.rule(0, max(tc.pool, cold), age)
			files := s.small(1, 8, 2*age)
			s.pack(tc.pool, files)
			s.purge(files[:tc.purged]...)
			s.unlink(files[7]) // it would keep the old pack alive
			var want []objstore.Ino
			if tc.moves {
				want = files[tc.purged:]
			}
			if tc.due {
				want = append(want, s.small(1, 1, 2*age)...)
			}
			s.lists(objstore.ColdQuery{Worker: 1, HasKeys: true, External: []int{cloud}}, want...)
		})
	}
}

func TestLargeChunkDoesNotRewriteSmallPacks(t *testing.T) {
	s := newFakeStore(t)
	s.pack(cold, s.small(1, 2, 2*age))
	s.lists(worker, s.large(hot, 0))
}

func TestExternalPoolNeedsKeysAndAccess(t *testing.T) {
	s := newFakeStore(t)
	s.rule(0, cloud, age)
	s.apply(objstore.SetXattr{Ino: objstore.VolumeRoot(1), Name: seal.KeyAttr, Value: []byte("wrapped")})
	encrypted := s.small(1, 1, 2*age)
	s.small(2, 1, 2*age)
	capable := objstore.ColdQuery{Worker: 3, HasKeys: true, External: []int{cloud}}
	s.lists(objstore.ColdQuery{Worker: 1, HasKeys: true})
	s.lists(objstore.ColdQuery{Worker: 2, External: []int{cloud}})
	s.lists(capable, encrypted...)

	s.clock.Advance(day)
	s.lists(worker) // leaves a scan in progress
	s.apply(objstore.SetXattr{Ino: objstore.VolumeRoot(1), Name: seal.KeyAttr, Value: seal.Destroyed()})
	s.lists(capable)
}

func TestReservationExpires(t *testing.T) {
	s := newFakeStore(t)
	files := s.small(1, 2*objstore.MaxColdFiles+scanBatch, 2*age)
	if page := s.page(worker); page.Volume != 1 || page.Next != 1 || page.Pool != cold {
		t.Fatalf("volume %d, next %d, pool %d", page.Volume, page.Next, page.Pool)
	}
	other := objstore.ColdQuery{Worker: 2}
	s.lists(other)
	s.clock.Advance(objstore.MaxTierPoll)
	s.lists(other, files...)
}

func TestSearchContinuesAcrossRequests(t *testing.T) {
	s := newFakeStore(t)
	for range scanBudget + 1 {
		s.apply(objstore.Create{Parent: objstore.VolumeRoot(1), Mode: objstore.ModeRegular})
	}
	due := s.small(1, 1, 2*age)
	if page := s.page(worker); len(page.Files) > 0 || page.Next != 1 {
		t.Fatalf("%d files and next volume %d within the budget", len(page.Files), page.Next)
	}
	s.lists(worker, due...)
}

// Domain fails, so that the scheduler reads each volume.
func (*fakeStore) Domain(uint32, objstore.VolumeID) (objstore.Ino, error) {
	return 0, objstore.Unavailable
}

func (*fakeStore) Ancestors(uint32, objstore.VolumeID) (above objstore.Ancestors, _ error) {
	return above, nil
}

func (*fakeStore) Predecessor(uint32) (until time.Time, rules objstore.TierRules) {
	return until, rules
}
