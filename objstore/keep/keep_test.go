package keep

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/cachefs"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/internal/upload"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/pooltest"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
	"pillarbox/osd/engine"
	"pillarbox/osd/fsck"
	"pillarbox/test/harness"
)

const outsidePool = 2

// provider is an outside store whose requests can fail. After each thing that it took,
// look is called, and nothing else happens meanwhile.
type provider struct {
	*pooltest.Memory
	mu   sync.Mutex
	fail func(name string) error // of what changes anything; nil: none
	look func()
	puts map[string]int
}

func (p *provider) do(name string, fn func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.fail != nil {
		if err := p.fail(name); err != nil {
			return err
		}
	}
	err := fn()
	if err == nil && p.look != nil {
		p.look()
	}
	return err
}

func (p *provider) Put(ctx context.Context, name string, data []byte) error {
	return p.do(name, func() error { p.puts[name]++; return p.Memory.Put(ctx, name, data) })
}

func (p *provider) Create(ctx context.Context, name string, data []byte) error {
	return p.do(name, func() error { return p.Memory.Create(ctx, name, data) })
}

func (p *provider) Delete(ctx context.Context, names []string) error {
	return p.do("", func() error { return p.Memory.Delete(ctx, names) })
}

func (p *provider) set(fail func(string) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fail = fail
}

var errAway = fmt.Errorf("the provider is away: %w", objstore.Unavailable)

func away(string) error { return errAway }

// site is a store of one host that is shipped to an outside pool.
type site struct {
	*testing.T
	dir, keys string
	out       *provider
	session   uint64
	full      atomic.Bool   // the host
	again     time.Duration // Options.RefusedFor

	osd     *osd.OSD
	keeper  *Keeper
	shipper *ship.Shipper
	client  *client.Client
	fs      *cachefs.FS
	sealed  *seal.Store
	box     objstore.Ino
	firsts  int
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{T: t, dir: t.TempDir(), keys: filepath.Join(t.TempDir(), "keys"), out: &provider{Memory: pooltest.NewMemory(), puts: map[string]int{}}}
	s.must(seal.CreateKeys(s.keys, (*seal.MasterKeys)(nil).With(seal.NewMasterKey())))
	s.open()
	t.Cleanup(func() { s.close() })
	s.must(s.sealed.Encrypt(t.Context()))
	domain, err := s.fs.Make(t.Context(), objstore.Create{Parent: objstore.VolumeRoot(objstore.RootVolume), Name: "example.org", Mode: objstore.ModeDir | 0o700})
	s.must(err)
	box, err := s.fs.Make(t.Context(), objstore.Create{Parent: domain.Ino, Name: "alice", Mode: objstore.ModeDir | 0o700})
	s.must(err)
	s.box = box.Ino
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// removing is the outside pool as the client has it: nothing is removed before what
// was shipped names it no longer.
type removing struct {
	pool.Store
	s *ship.Shipper
}

func (r removing) Delete(ctx context.Context, names []string) error {
	if err := r.s.Settle(ctx); err != nil {
		return err
	}
	return r.Store.Delete(ctx, names)
}

func (s *site) open() {
	s.Helper()
	m := &objstore.Map{FSID: "test", Epoch: 1, Format: 3, VolumeDepth: 2, OSDs: []objstore.OSDInfo{{Weight: 1, Up: true, In: true}}, Pools: []objstore.Pool{
		{ID: 0, Name: "meta", Kind: objstore.MetaPool, Size: 1, MinSize: 1, PGs: 4},
		{ID: 1, Name: "data", Kind: objstore.DataPool, Size: 1, MinSize: 1, PGs: 4, ChunkSize: objstore.ChunkSize},
		{ID: outsidePool, Name: "cloud", Kind: objstore.DataPool, Size: 1, MinSize: 1, PGs: 1, ChunkSize: objstore.ChunkSize, Outside: &objstore.Outside{Type: "memory"}},
	}, Rules: []objstore.PoolRule{{Dir: objstore.VolumeRoot(objstore.RootVolume), Pool: outsidePool, Path: "/"}}}
	s.must(m.Validate())
	log := slog.New(slog.DiscardHandler)
	st, err := ship.LoadState(s.dir)
	if errors.Is(err, objstore.NotFound) {
		st, err = ship.NewState(s.dir, "cloud", 1)
	}
	s.must(err)
	from := st.Pos.To
	s.osd, err = osd.Open(s.Context(), osd.Options{Dir: filepath.Join(s.dir, "osd"), Map: m, Log: log, Reserve: 1 << 20, Keep: &from, Unclean: true, Grow: func() error {
		if s.full.Load() {
			return objstore.NoSpace
		}
		return nil
	}})
	s.must(err)
	s.keeper = New(Options{
		Disk: s.osd, Log: log, Before: s.osd.KeptUse().Chunks > 0, RefusedFor: s.again, First: func() error { s.firsts++; return nil },
		Open: func(context.Context, *objstore.Pool) (pool.Store, error) { return s.out, nil },
	})
	s.shipper = ship.Start(s.Context(), s.osd, ship.Options{
		Store: s.out, State: st, Bodies: s.keeper, FSID: "test", Log: log, Every: time.Millisecond,
		Keys:  func() (*seal.MasterKeys, error) { return seal.ReadKeys(s.keys) },
		About: func(context.Context) (json.RawMessage, error) { return json.RawMessage(`{}`), nil },
	})
	s.session++
	s.client, err = client.New(s.Context(), m, s.session, client.Embedded(s.osd), client.Options{
		Log: log,
		Outside: func(ctx context.Context, p *objstore.Pool) (pool.Store, error) {
			st, err := s.keeper.Pool(ctx, p)
			return removing{st, s.shipper}, err
		},
		Sealed: func(ctx context.Context, vol objstore.VolumeID) (bool, error) { return s.sealed.Sealed(ctx, vol) },
		Found: func(ctx context.Context, vol objstore.VolumeID, parent objstore.Ino) ([]objstore.Change, error) {
			return s.sealed.Found(ctx, vol, parent)
		},
	})
	s.must(err)
	s.sealed, err = seal.New(s.client, s.keys, log)
	s.must(err)
	s.fs, err = cachefs.New(s.sealed, cachefs.Options{Log: log, Base: s.Context()})
	s.must(err)
}

func (s *site) close() {
	s.Helper()
	if s.osd == nil {
		return
	}
	err := errors.Join(s.fs.Close(), s.client.Close(), s.shipper.Close(), s.osd.Close())
	s.osd = nil
	s.must(err)
}

func (s *site) write(name string, body []byte) objstore.Ino {
	s.Helper()
	a, h, err := s.fs.Create(s.Context(), objstore.Create{Parent: s.box, Name: name, Mode: objstore.ModeRegular | 0o600})
	s.must(err)
	defer h.Release()
	_, err = h.Write(s.Context(), body, 0, cachefs.WriteOptions{})
	s.must(err)
	s.must(h.Fsync(s.Context()))
	return a.Ino
}

func (s *site) remove(name string) {
	s.Helper()
	s.must(s.fs.Remove(s.Context(), objstore.Remove{Parent: s.box, Name: name}))
}

func (s *site) holds(ino objstore.Ino, want []byte) {
	s.Helper()
	h, err := s.fs.Open(s.Context(), ino)
	s.must(err)
	defer h.Release()
	got := make([]byte, len(want)+1)
	n, err := h.Read(s.Context(), got, 0)
	if err != nil || !bytes.Equal(got[:n], want) {
		s.Fatalf("read %d bytes of %d, %v", n, len(want), err)
	}
}

// bodies counts those in the outside pool.
func (s *site) bodies() (n int) {
	s.Helper()
	s.must(pool.Each(context.Background(), s.out, func(o pool.Object) error {
		if _, ok := pool.ParseName(o.Name); ok {
			n++
		}
		return nil
	}))
	return n
}

func (s *site) settle() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	s.must(s.shipper.Settle(ctx))
}

// emptied waits until nothing is kept here, and the pool has so many bodies.
func (s *site) emptied(want int) {
	s.Helper()
	for expired := range harness.Poll() {
		s.must(s.client.EmptyOutside(s.Context()))
		use, n := s.osd.KeptUse(), s.bodies()
		if use == (engine.PoolUse{}) && n == want {
			return
		}
		if expired {
			s.Fatalf("here: %+v; outside: %d bodies, want %d", use, n, want)
		}
	}
}

func text(rnd *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rnd.Uint32())
	}
	return b
}

// TestAway: with the provider away large mail is stored, read and removed, also over a
// restart. When he is back it goes out and leaves this disk; what was removed does not stay there.
func TestAway(t *testing.T) {
	s := newSite(t)
	rnd := rand.New(rand.NewPCG(1, 1))
	s.settle()
	s.out.set(away)
	body, gone := text(rnd, 5<<20), text(rnd, 100_000)
	ino := s.write("large", body)
	s.write("gone", gone)
	s.holds(ino, body)
	if use := s.osd.KeptUse(); s.bodies() != 0 || use.Chunks != 3 || use.Bytes < 5<<20 || s.firsts != 1 {
		t.Errorf("%d bodies outside, here %+v; said %d times", s.bodies(), use, s.firsts)
	}
	s.remove("gone")
	s.close()
	s.open()
	s.holds(ino, body)
	s.out.set(nil)
	s.settle()
	s.emptied(2)
	s.holds(ino, body)
	s.must(s.osd.Picture(t.Context(), func(uint64) error { return nil }, func(volume.Write) error { return nil })) // flushes
	rep, err := s.osd.Check(t.Context(), fsck.CheckOptions{Deep: true})
	if err != nil || len(rep.Problems) > 0 || rep.Outside != 2 || rep.Kept != 0 {
		t.Errorf("%+v, %v", rep, err)
	}
}

// TestComeBack: a copy that a crash brings back, though its body and its names are
// outside, goes again.
func TestComeBack(t *testing.T) {
	s := newSite(t)
	body := text(rand.New(rand.NewPCG(7, 7)), 100_000)
	ino := s.write("large", body)
	s.settle()
	s.emptied(1)
	s.must(pool.Each(t.Context(), s.out, func(o pool.Object) error {
		id, ok := pool.ParseName(o.Name)
		if !ok {
			return nil
		}
		b := make([]byte, o.Size)
		if err := s.out.Get(t.Context(), o.Name, 0, b); err != nil {
			return err
		}
		return s.osd.PutChunk(t.Context(), id, b)
	}))
	s.close()
	s.out.set(away)
	s.open()
	if use := s.osd.KeptUse(); use.Chunks != 1 {
		t.Errorf("after the start: %+v", use)
	}
	s.out.set(nil)
	s.emptied(1)
	s.holds(ino, body)
}

// TestDamaged: a body that is damaged before it went out is neither sent nor served,
// and holds nothing else up.
func TestDamaged(t *testing.T) {
	s := newSite(t)
	s.settle()
	s.out.set(away)
	rnd := rand.New(rand.NewPCG(8, 8))
	ino := s.write("damaged", text(rnd, 100_000))
	s.close()
	segs, err := filepath.Glob(filepath.Join(s.dir, "osd", "chunks", "*.seg"))
	s.must(err)
	for _, seg := range segs {
		b, err := os.ReadFile(seg)
		s.must(err)
		if len(b) > 50_000 { // the others have small bodies, or none
			b[50_000] ^= 1
			s.must(os.WriteFile(seg, b, 0o600))
		}
	}
	s.open()
	s.out.set(nil)
	body := text(rnd, 100_000)
	good := s.write("good", body)
	s.settle()
	if n := s.bodies(); n != 1 {
		t.Errorf("%d bodies outside", n)
	}
	s.holds(good, body)
	h, err := s.fs.Open(t.Context(), ino)
	s.must(err)
	defer h.Release()
	if _, err := h.Read(t.Context(), make([]byte, 100_000), 0); !errors.Is(err, objstore.Corrupt) {
		t.Errorf("read of what is damaged: %v", err)
	}
}

// TestRefused: a body that the provider does not take, while he takes others, holds up
// none of them. It is read from here, also after a restart, and goes when he takes it.
func TestRefused(t *testing.T) {
	s := newSite(t)
	s.settle()
	s.out.set(away)
	rnd := rand.New(rand.NewPCG(9, 9))
	body := text(rnd, 100_000)
	ino := s.write("refused", body)
	refuse := func(name string) error {
		if id, ok := pool.ParseName(name); ok && id.Ino == ino {
			return objstore.NotPermitted
		}
		return nil
	}
	s.out.set(refuse)
	for n := range 2 {
		s.write(fmt.Sprint("taken", n), text(rnd, 100_000))
		s.settle()
		// After a restart the shipper retries old bodies only once the log has settled.
		harness.Eventually(t, "the body is refused", func() bool { return len(s.keeper.Refused()) > 0 })
		if list := s.keeper.Refused(); s.bodies() != n+1 || len(list) != 1 || list[0].Chunk.Ino != ino || !errors.Is(list[0].Err, objstore.NotPermitted) {
			t.Errorf("%d bodies outside, refused: %v", s.bodies(), list)
		}
		s.holds(ino, body)
		s.close()
		s.again = time.Millisecond // from the second round on
		s.open()
	}
	s.settle()
	s.out.set(nil)
	s.emptied(3)
	s.holds(ino, body)
	if list := s.keeper.Refused(); len(list) > 0 {
		t.Errorf("still refused: %v", list)
	}
}

// TestNotForgotten: a body that is put once more, in vain, is still there.
func TestNotForgotten(t *testing.T) {
	s := newSite(t)
	s.settle()
	s.out.set(away)
	id, err := s.client.NewChunk(t.Context(), objstore.MakeIno(s.box.Volume(), 99), 0)
	s.must(err)
	id.Version |= objstore.SealedVersion
	want, got := text(rand.New(rand.NewPCG(2, 2)), 70_000), make([]byte, 70_000)
	s.must(s.client.PutChunk(t.Context(), id, want))
	s.full.Store(true)
	if err := s.client.PutChunk(t.Context(), id, want); !errors.Is(err, objstore.NoSpace) {
		t.Errorf("put on a full host: %v", err)
	}
	if err := s.client.ReadChunk(t.Context(), id, 0, got); err != nil || !bytes.Equal(got, want) {
		t.Errorf("read: %v", err)
	}
}

// TestNeverNamed: what was stored for a file that went before it was written goes, too.
func TestNeverNamed(t *testing.T) {
	s := newSite(t)
	a, h, err := s.fs.Create(t.Context(), objstore.Create{Parent: s.box, Name: "tmp", Mode: objstore.ModeRegular | 0o600})
	s.must(err)
	id, err := s.client.NewChunk(t.Context(), a.Ino, 0)
	s.must(err)
	id.Version |= objstore.SealedVersion
	s.must(s.client.PutChunk(t.Context(), id, make([]byte, 70_000)))
	s.remove("tmp")
	if use := s.osd.KeptUse(); use.Chunks != 1 {
		t.Errorf("while the file is open: %+v", use)
	}
	h.Release()
	s.emptied(0)
}

// named lists the bodies that a store rebuilt from the pool would look for there.
func (s *site) named() map[objstore.ChunkID]bool {
	keys, err := seal.ReadKeys(s.keys)
	s.must(err)
	f, err := ship.Find(context.Background(), s.out.Memory, keys)
	if errors.Is(err, objstore.NotFound) {
		return nil
	}
	s.must(err)
	state := map[string][]byte{}
	s.must(f.Read(context.Background(), func(d volume.Delta) error {
		for _, w := range d {
			state[string(w.Key)] = w.Value
		}
		return nil
	}, func(int64, int64) {}))
	named := map[objstore.ChunkID]bool{}
	for k, v := range state {
		s.must(volume.Delta{{Key: []byte(k), Value: v}}.Chunks(func(id objstore.ChunkID) {
			if !id.Resident() && id.Pool() == outsidePool {
				named[id] = true
			}
		}))
	}
	return named
}

// watch makes sure after each write of the outside store that all bodies are there
// which a rebuild would look for, and counts them.
func (s *site) watch() *atomic.Int64 {
	n := &atomic.Int64{}
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	s.out.look = func() {
		for id := range s.named() {
			if err := s.out.Memory.Get(context.Background(), pool.Name(id), 0, make([]byte, 1)); err != nil {
				s.Errorf("shipped, and its body is not: %v, %v", id, err)
			}
			n.Add(1)
		}
	}
	return n
}

// TestRemovedMeanwhile: of a body that was removed long after it was stored, and before
// it went out, the names can be shipped before the removal is, also after a crash.
func TestRemovedMeanwhile(t *testing.T) {
	s := newSite(t)
	rnd := rand.New(rand.NewPCG(3, 3))
	s.settle()
	s.out.set(away)
	s.write("removed", text(rnd, 100_000))
	for i := range 3 * ship.PartSize / 60_000 { // so that the log takes several objects
		s.write(fmt.Sprint("small", i), text(rnd, 60_000))
	}
	s.remove("removed")
	s.close()
	s.open()
	<-s.osd.Settled()
	checked := s.watch()
	s.out.set(nil)
	s.settle()
	s.emptied(0)
	if checked.Load() == 0 {
		t.Error("the names were not shipped alone")
	}
}

// TestNamesFollowBodies: whatever fails, and whenever the host burns, what was shipped
// names no body that is not outside; in the end all is there, and nothing else.
func TestNamesFollowBodies(t *testing.T) {
	s := newSite(t)
	rnd := rand.New(rand.NewPCG(4, 4))
	faults := rand.New(rand.NewPCG(5, 5))
	checked := s.watch()
	s.out.set(func(name string) error {
		if faults.IntN(4) == 0 || name == upload.TrialName { // no body is taken for a refused one
			return errAway
		}
		return nil
	})
	bodies, inos := map[string][]byte{}, map[string]objstore.Ino{}
	for round := range 4 {
		for i := range 12 {
			name := fmt.Sprintf("m%d.%d", round, i)
			bodies[name] = text(rnd, 70_000+rnd.IntN(50_000))
			inos[name] = s.write(name, bodies[name])
			if rnd.IntN(3) == 0 {
				s.remove(name)
				delete(bodies, name)
			}
		}
		for name, want := range bodies {
			s.holds(inos[name], want)
		}
		s.close()
		s.open()
	}
	s.out.set(nil)
	s.settle()
	s.emptied(len(bodies))
	for name, want := range bodies {
		s.holds(inos[name], want)
	}
	if checked.Load() == 0 {
		t.Error("nothing was shipped")
	}
}

// TestNothingOfACopyGoesOutside: a pack goes there at once, so only once it is known that this is the store
// that was shipped.
func TestNothingOfACopyGoesOutside(t *testing.T) {
	out := pooltest.NewMemory()
	known := errors.New("a copy of it was started elsewhere")
	k := New(Options{Open: func(context.Context, *objstore.Pool) (pool.Store, error) { return out, nil }, Ready: func() error { return known }})
	st, err := k.Pool(t.Context(), &objstore.Pool{ID: outsidePool})
	if err != nil {
		t.Fatal(err)
	}
	name := pool.Name(objstore.ChunkID{Ino: objstore.PackIno(3), Version: 1, Index: objstore.PackIndex(64, 3)})
	if err := st.Put(t.Context(), name, []byte("old")); !errors.Is(err, known) {
		t.Errorf("a pack of a copy: %v", err)
	}
	if err := out.Get(t.Context(), name, 0, make([]byte, 3)); !errors.Is(err, objstore.NotFound) {
		t.Errorf("what is outside: %v", err)
	}
	known = nil
	if err := st.Put(t.Context(), name, []byte("new")); err != nil {
		t.Errorf("a pack of the store itself: %v", err)
	}
}
