package osd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/volume"
	"pillarbox/test/harness"
)

// ApplyMade waits while the test lets no host tell what it has changed, and takes its time over what is said again.
func (w wire) ApplyMade(ctx context.Context, pg uint32, r objstore.Request, list []objstore.Made, p objstore.Promise, told func([]objstore.Outcome)) error {
	w.f.silence.RLock()
	defer w.f.silence.RUnlock()
	if r.Made != 0 {
		time.Sleep(time.Duration(w.f.slow.Load()))
		if w.f.refuse.Add(-1) == 0 {
			return objstore.Elsewhere
		}
		if w.f.noRoom.Add(-1) >= 0 {
			return objstore.NoSpace
		}
	}
	return w.OSD.ApplyMade(ctx, pg, r, list, p, told)
}

// borrower is a host that volume 1 is lent to.
func (f *fabric) borrower(session uint64) (*client.Client, func(objstore.Change, objstore.Promise) objstore.Result) {
	f.t.Helper()
	c := f.host(session, 1)
	return c, f.borrows(c)
}

// borrows returns when volume 1 is lent to a host, with what changes something there.
func (f *fabric) borrows(c *client.Client) func(objstore.Change, objstore.Promise) objstore.Result {
	f.t.Helper()
	apply := func(ch objstore.Change, p objstore.Promise) objstore.Result {
		f.t.Helper()
		r, err := c.Apply(f.t.Context(), ch, p)
		if err != nil {
			f.t.Fatal(err)
		}
		return r
	}
	f.leader(f.m.Group(1)) // a loan ends when the lead moves there
	harness.Eventually(f.t, "the volume is lent", func() bool {
		return apply(objstore.SetAttr{Ino: objstore.VolumeRoot(1), Set: objstore.SetMode, Mode: 0o700}, objstore.Committed).Next != 0
	})
	return apply
}

// TestMuchSaidAgain: a host has the time that it takes to say to the next leader all that it had answered.
func TestMuchSaidAgain(t *testing.T) { replayMany(t, 300*time.Millisecond, time.Millisecond, 0) }

// TestInterruptedReplay: other hosts keep waiting when a replay breaks off half way.
func TestInterruptedReplay(t *testing.T) { replayMany(t, 5*time.Second, 200*time.Millisecond, 3) }

func replayMany(t *testing.T, attempt, delay time.Duration, refuse int64) {
	f := newFabric(t, 3)
	harness.Eventually(f.t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	a, _ := f.client(11, client.Options{Attempt: attempt}, 1)
	apply := f.borrows(a)
	seen(t, a)
	old := f.leader(f.m.Group(1))
	f.hush(f.m.Group(1), old.opt.ID)
	f.slow.Store(int64(delay))
	f.refuse.Store(refuse)
	// After a second without a commit the client waits for one, so a slow machine fails over sooner.
	kill := sync.OnceFunc(func() { f.kill(old.opt.ID) })
	defer time.AfterFunc(time.Second, kill).Stop()
	const files = 800
	for i := range files {
		apply(create(fmt.Sprint("m", i)), objstore.Ordered)
	}
	kill()
	if n := len(seen(t, f.host(12))); n != files {
		t.Errorf("another host sees %d of %d files", n, files)
	}
	if err := a.Sync(t.Context(), 1); err != nil {
		t.Error(err)
	}
}

// TestShownWhileLent: nobody else learns anything of a volume while programs of the host that it was lent to may
// see what was kept of it, also when a leader dies.
func TestShownWhileLent(t *testing.T) {
	harness.Long(t)
	for _, dies := range []bool{false, true} {
		f := newFabric(t, 3)
		harness.Eventually(f.t, "three voters everywhere", f.whole)
		f.makeVolumes(0, 1)
		a, apply := f.borrower(11)
		if a.Loan(1) == 0 {
			t.Fatal("no loan")
		}
		apply(create("new"), objstore.Ordered)
		b := f.host(12)
		until := time.Now().Add(2 * time.Second)
		f.shown.Store(until.UnixNano())
		if dies {
			f.kill(f.leader(f.m.Group(1)).opt.ID)
		}
		if list := seen(t, b); len(list) != 1 {
			t.Errorf("another host sees %v", list)
		}
		if early := time.Until(until); early > 0 {
			t.Errorf("leader dies %v: another host was answered %v too early", dies, early)
		}
		if a.Loan(1) != 0 {
			t.Error("the loan is not over")
		}
	}
}

// TestMadeHere: who alone knows a volume changes it without asking. Another host that comes sees all of
// it, as the next leader does.
func TestMadeHere(t *testing.T) {
	t.Parallel()
	for _, dies := range []bool{false, true} {
		t.Run(fmt.Sprint("leader dies ", dies), func(t *testing.T) {
			f := newFabric(t, 3)
			harness.Eventually(f.t, "three voters everywhere", f.whole)
			f.makeVolumes(0, 1)
			pg, root := f.m.Group(1), objstore.VolumeRoot(1)
			a, apply := f.borrower(11)
			b := f.host(12)
			seen(t, a) // all names are known from now on
			f.silence.Lock()
			want := map[string]objstore.Ino{}
			for i := range 20 {
				name := fmt.Sprint("m", i)
				ino := apply(create(name), objstore.Ordered).Attr.Ino
				apply(objstore.Write{Ino: ino, Size: 5, Mtime: 1, Extents: []objstore.Extent{{Len: 5, Kind: objstore.Resident, Data: []byte(name + "....")[:5]}}}, objstore.Ordered)
				apply(objstore.SetAttr{Ino: ino, Set: objstore.SetMode, Mode: 0o600}, objstore.Ordered)
				if i%2 == 0 {
					apply(objstore.Remove{Parent: root, Name: name}, objstore.Ordered)
				} else {
					want[name] = ino
				}
			}
			if _, err := a.Apply(t.Context(), create("m1"), objstore.Ordered); !errors.Is(err, objstore.Exist) {
				t.Errorf("a name twice: %v", err)
			}
			found := make(chan map[string]objstore.Ino, 1)
			go func() { found <- seen(t, b) }()
			select {
			case got := <-found:
				t.Errorf("another host sees %v before the leader has heard of anything", got)
			case <-time.After(100 * time.Millisecond):
			}
			if dies {
				f.kill(f.leader(pg).opt.ID)
			}
			f.silence.Unlock()
			if got := <-found; !maps.Equal(got, want) {
				t.Errorf("another host finds %v, not %v", got, want)
			}
			list, err := b.Extents(t.Context(), want["m7"], 0, 100)
			if err != nil || len(list) != 1 {
				t.Fatalf("extents %+v, %v", list, err)
			}
			body := make([]byte, 5)
			if err := b.ReadChunk(t.Context(), list[0].Chunk, 0, body); err != nil || string(body) != "m7..." {
				t.Errorf("another host reads %q, %v", body, err)
			}
			if err := a.Sync(t.Context(), 1); err != nil {
				t.Error(err)
			}
			// From now on they hear of each other's changes.
			apply(create("late"), objstore.Ordered)
			if got := seen(t, b); got["late"] == 0 {
				t.Errorf("another host does not see what was made: %v", got)
			}
		})
	}
}

// changer makes random changes of volume 1, few enough names for them to meet.
type changer struct {
	*rand.Rand
	inos []objstore.Ino
	dirs []objstore.Ino
}

func (r *changer) name() string      { return string(rune('a' + r.IntN(8))) }
func (r *changer) dir() objstore.Ino { return r.dirs[r.IntN(len(r.dirs))] }
func (r *changer) ino() objstore.Ino { return r.inos[r.IntN(len(r.inos))] }
func (r *changer) attribute() string { return []string{"user.a", "user.b"}[r.IntN(2)] }

func (r *changer) change() objstore.Change {
	switch r.IntN(12) {
	case 0, 1, 2:
		return objstore.Create{Parent: r.dir(), Name: r.name(), Mode: objstore.ModeRegular | 0o600}
	case 3, 4, 5:
		return objstore.Rename{OldParent: r.dir(), OldName: r.name(), NewParent: r.dir(), NewName: r.name(), NoReplace: r.IntN(2) == 0}
	case 6:
		return objstore.Link{Ino: r.ino(), Parent: r.dir(), Name: r.name()}
	case 7:
		return objstore.Remove{Parent: r.dir(), Name: r.name()}
	case 8:
		return objstore.SetAttr{Ino: r.ino(), Set: objstore.SetMode | objstore.AttrMask(r.IntN(2))*objstore.SetSize, Mode: r.Uint32N(0o1000), Size: r.Uint64N(100)}
	}
	if r.IntN(3) == 0 {
		return objstore.SetXattr{Ino: r.ino(), Name: r.attribute(), Value: []byte(r.name()), CreateOnly: r.IntN(2) == 0}
	} else if r.IntN(4) == 0 {
		return objstore.RemoveXattr{Ino: r.ino(), Name: r.attribute()}
	}
	n := 1 + r.IntN(50)
	off := r.Uint64N(100)
	kind := []objstore.ExtentKind{objstore.Inline, objstore.Resident}[r.IntN(2)]
	return objstore.Write{Ino: r.ino(), Size: off + uint64(n), Mtime: 5, Extents: []objstore.Extent{{Off: off, Len: uint32(n), Kind: kind, Data: make([]byte, n)}}}
}

// look asks what the kernel asks before a change.
func look(t *testing.T, c *client.Client, ch objstore.Change) {
	names := func(dir objstore.Ino, name string) { c.Lookup(t.Context(), dir, name) }
	switch ch := ch.(type) {
	case objstore.Create:
		names(ch.Parent, ch.Name)
	case objstore.Link:
		names(ch.Parent, ch.Name)
		c.GetAttr(t.Context(), ch.Ino)
	case objstore.Remove:
		names(ch.Parent, ch.Name)
	case objstore.Rename:
		names(ch.OldParent, ch.OldName)
		names(ch.NewParent, ch.NewName)
	case objstore.SetAttr:
		c.GetAttr(t.Context(), ch.Ino)
	case objstore.SetXattr:
		c.GetXattr(t.Context(), ch.Ino, ch.Name)
		c.GetAttr(t.Context(), ch.Ino)
	case objstore.Write:
		c.GetAttr(t.Context(), ch.Ino)
		c.Extents(t.Context(), ch.Ino, 0, 1<<20)
	}
}

// TestMadeHereModel: whoever changes a volume, a host that it is lent to or several, and whichever leaders die, all
// is as if one had made the changes one after the other.
func TestMadeHereModel(t *testing.T) {
	harness.Long(t)
	seed := harness.Seed(t)
	f := newFabric(t, 3)
	harness.Eventually(f.t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg, root := f.m.Group(1), objstore.VolumeRoot(1)
	f.open.Store(true) // the model keeps unlinked files, which a new leader purges after a minute
	hosts := []*client.Client{f.host(11, 1), f.host(12, 1)}
	var model volume.MapView
	now := int64(1)
	r := &changer{Rand: rand.New(rand.NewPCG(seed, 0)), inos: []objstore.Ino{root}, dirs: []objstore.Ino{root}}
	here := 0
	step := func(c *client.Client, ch objstore.Change) objstore.Result {
		if r.IntN(4) > 0 {
			look(t, c, ch)
		}
		now++
		d, want, werr := volume.Apply(&model, ch, now)
		model.Apply(d)
		got, err := c.Apply(t.Context(), ch, objstore.Promise(r.IntN(8)/7))
		var k, wk objstore.Kind
		errors.As(err, &k)
		errors.As(werr, &wk)
		same := func(a objstore.Attr) objstore.Attr { a.Atime, a.Mtime, a.Ctime = 0, 0, 0; return a }
		if k != wk || err == nil && (same(got.Attr) != same(want.Attr) || got.Orphan != want.Orphan) {
			t.Fatalf("%+v:\n%+v, %v, not\n%+v, %v", ch, got, err, want, werr)
		}
		if err == nil && got.Index == 0 {
			here++
		}
		return got
	}
	if d, _, err := volume.Apply(&model, objstore.InitVolume{Vol: 1, Parent: objstore.VolumeRoot(0), Mode: objstore.ModeDir | 0o755}, now); err != nil {
		t.Fatal(err)
	} else {
		model.Apply(d)
	}
	for _, name := range []string{"new", "cur"} {
		r.dirs = append(r.dirs, step(hosts[0], objstore.Create{Parent: root, Name: name, Mode: objstore.ModeDir | 0o700}).Attr.Ino)
	}
	dead := -1
	for round := range 12 {
		c, other := hosts[round/3%2], hosts[1-round/3%2]
		f.forgets(pg, other.Session().ID)
		other.Forget(func(objstore.VolumeID) bool { return true })
		for _, dir := range r.dirs {
			if _, err := c.ReadDir(t.Context(), dir, 0, 1000, true); err != nil {
				t.Fatal(err)
			}
		}
		for range 150 {
			res := step(c, r.change())
			if res.Attr.Ino != 0 && !res.Attr.IsDir() && len(r.inos) < 200 {
				r.inos = append(r.inos, res.Attr.Ino)
			}
		}
		if round%4 == 3 {
			dead = f.leader(pg).opt.ID
			f.kill(dead)
		} else if dead >= 0 {
			f.start(dead)
			harness.Eventually(f.t, "three voters again", f.whole)
			dead = -1
		}
		for _, ino := range r.inos {
			for _, name := range []string{"user.a", "user.b"} {
				want, werr := volume.GetXattr(&model, ino, name)
				got, err := c.GetXattr(t.Context(), ino, name)
				if string(got) != string(want) || (err == nil) != (werr == nil) {
					t.Fatalf("round %d: %s of %v is %q, %v, not %q, %v", round, name, ino, got, err, want, werr)
				}
			}
		}
		if round%3 != 2 {
			continue
		}
		for _, dir := range r.dirs {
			want, err := volume.ReadDir(&model, dir, 0, 1000, false)
			if err != nil {
				t.Fatal(err)
			}
			got, err := other.ReadDir(t.Context(), dir, 0, 1000, false)
			if err != nil || len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
				t.Fatalf("round %d: in %v there are\n%+v, %v, not\n%+v", round, dir, got, err, want)
			}
		}
	}
	t.Logf("%d changes were made by hosts", here)
	if here < 100 {
		t.Error("hosts have made no changes by themselves")
	}
}

// TestPurgeWhileRecalled: a host's purge does not wait for what it makes meanwhile, and may be on its way when another
// host comes. What it had answered is made all the same.
func TestPurgeWhileRecalled(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(f.t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg, root := f.m.Group(1), objstore.VolumeRoot(1)
	o := f.leader(pg)
	a, apply := f.borrower(11)
	seen(t, a)
	orphan := apply(create("old"), objstore.Committed).Attr.Ino
	apply(objstore.Remove{Parent: root, Name: "old"}, objstore.Committed)
	f.silence.Lock()
	want := map[string]objstore.Ino{"m": apply(create("m"), objstore.Ordered).Attr.Ino}
	b, found := f.host(12), make(chan map[string]objstore.Ino, 1)
	go func() { found <- seen(t, b) }()
	harness.Eventually(f.t, "the volume is recalled", func() bool {
		return member(o, pg).Clients().Delegations()[1]
	})
	ctx := objstore.WithLease(t.Context(), objstore.Lease{Session: 11, Stream: o.replicas.Sessions().Stream(11).ID()})
	if _, err := o.Apply(ctx, pg, objstore.Request{Session: 11, Seq: 1 << 40}, objstore.Purge{Vol: 1, Inos: []objstore.Ino{orphan}}, objstore.Committed); err != nil {
		t.Fatal(err)
	}
	f.silence.Unlock()
	if got := <-found; !maps.Equal(got, want) {
		t.Errorf("another host finds %v, not %v", got, want)
	}
	if err := a.Sync(t.Context(), 1); err != nil {
		t.Error(err)
	}
}

// TestSaidAgainAfterOthersCame: what a host says again is known to be made, also when the volume is its own no more.
func TestSaidAgainAfterOthersCame(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(f.t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg := f.m.Group(1)
	o := f.leader(pg)
	a, b := listen(t, o, 11), listen(t, o, 12)
	apply := func(l *listener, seq uint64, name string, p objstore.Promise) objstore.Result {
		t.Helper()
		r, err := o.Apply(l.ctx(t), pg, objstore.Request{Session: l.sub.Session(), Seq: seq}, create(name), p)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	apply(a, 1, "first", objstore.Committed)
	r := apply(a, 2, "second", objstore.Ordered)
	apply(b, 1, "theirs", objstore.Committed)
	err := o.ApplyMade(a.ctx(t), pg, objstore.Request{Session: 11, Made: 1}, []objstore.Made{{Seq: 2, When: 1, Change: create("second")}}, objstore.Ordered, func(out []objstore.Outcome) {
		if out[0].Err != nil || out[0].Ino != r.Attr.Ino {
			t.Errorf("%+v, not inode %v", out, r.Attr.Ino)
		}
	})
	if err != nil {
		t.Error(err)
	}
}
