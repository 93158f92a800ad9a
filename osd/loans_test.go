package osd

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/locks"
	"pillarbox/osd/coherence"
	"pillarbox/test/harness"
)

// forgets makes a group's leader believe that a session, which asks nothing now, knows nothing
// of volume 1.
func (f *fabric) forgets(pg uint32, session uint64) {
	for _, o := range f.all() {
		member(o, pg).Clients().UntrackForTest(session, 1)
	}
}

func lockRequest(op locks.Op, owner uint64) locks.Request {
	return locks.Request{Op: op, Ino: objstore.VolumeRoot(1), Lock: locks.Lock{Owner: locks.Owner{ID: owner}, Pid: uint32(owner), Write: true, End: 9}}
}

// TestLentLocks: the only host that knows a volume locks there without asking; another that comes
// finds its locks, also with the next leader.
func TestLentLocks(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(f.t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg := f.m.Group(1)
	old := f.leader(pg)
	a, b := f.host(11, 1), f.host(12, 1)
	lock := func(c *client.Client, op locks.Op, owner uint64) locks.Answer {
		t.Helper()
		r, err := c.Lock(t.Context(), lockRequest(op, owner))
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	asked := func(o *OSD) (pids []uint32) { // whose locks the leader knows
		for _, h := range member(o, pg).Clients().HeldLocks() {
			pids = append(pids, h.Pid)
		}
		return pids
	}
	lock(a, locks.Try, 1)
	lock(a, locks.Unlock, 1)
	for range 3 {
		if !lock(a, locks.Try, 2).Granted || lock(a, locks.Try, 3).Granted || lock(a, locks.Test, 3).Holder.Pid != 2 {
			t.Fatal("two have a lock, or none")
		}
		if slices.Contains(asked(old), 2) {
			t.Fatal("the leader was asked for a lock")
		}
		lock(a, locks.Unlock, 2)
	}
	lock(a, locks.Wait, 4)
	if r := lock(b, locks.Try, 1); r.Granted || r.Holder.Pid != 4 {
		t.Fatalf("another host is told %+v of a lock", r)
	}
	if got := asked(old); !slices.Equal(got, []uint32{4}) {
		t.Errorf("the leader knows locks of %v", got)
	}
	got := make(chan error, 1)
	go func() {
		_, err := b.Lock(t.Context(), lockRequest(locks.Wait, 1))
		got <- err
	}()
	harness.Eventually(f.t, "another host waits", func() bool { w, _ := old.Waits(t.Context()); return len(w) == 1 })
	lock(a, locks.Unlock, 4)
	if err := <-got; err != nil {
		t.Fatal(err)
	}
	if lock(a, locks.Try, 4).Granted {
		t.Fatal("two hosts have a lock")
	}
	lock(b, locks.Unlock, 1)

	f.forgets(pg, 12)
	lock(a, locks.Unlock, 4)
	lock(a, locks.Wait, 5)
	if slices.Contains(asked(old), 5) {
		t.Error("alone again it asks still")
	}
	f.kill(old.opt.ID)
	if r := lock(b, locks.Try, 1); r.Granted || r.Holder.Pid != 5 {
		t.Fatalf("with the next leader another host is told %+v of a lock", r)
	}
}

// TestRecall: locks are lent to who knows what that is and is alone. He is asked for them before
// another is granted any, and waited for until his lease is over.
func TestRecall(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 1)
	f.makeVolumes(0, 1)
	o, pg := f.osds[0], f.m.Group(1)
	early, a, b := listen(t, o, 11), listen(t, o, 12), listen(t, o, 13)
	lock := func(l *listener, borrow bool, op locks.Op, owner uint64) locks.Answer {
		t.Helper()
		for _, l := range []*listener{early, a, b} {
			l.sub.Heard(1)
		}
		r := lockRequest(op, owner)
		r.Borrow = borrow
		a, err := o.Lock(l.ctx(t), pg, r)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	forgets := func(l *listener) {
		member(o, pg).Clients().BackdateForTest(l.sub.Session(), 1)
		if err := o.Forget(l.ctx(t), pg, []objstore.VolumeID{1}); err != nil {
			t.Fatal(err)
		}
	}
	recalled := func(l *listener) (loans []uint64) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, p := range l.pushes {
			if p.Recall {
				loans = append(loans, p.Seq)
			}
		}
		return loans
	}
	if lock(early, false, locks.Try, 1).Loan != 0 || lock(a, true, locks.Try, 2).Loan != 0 {
		t.Fatal("lent to who does not know what that is, or is not alone")
	}
	lock(early, false, locks.Unlock, 1)
	forgets(early)
	loan := lock(a, true, locks.Try, 2).Loan
	if loan == 0 || lock(a, true, locks.Test, 2).Loan != loan || len(recalled(early)) > 0 {
		t.Fatalf("alone it is lent %d, another was asked for %v", loan, recalled(early))
	}
	held := lockRequest(locks.Try, 3)
	a.mu.Lock()
	a.held = []locks.Held{{Ino: held.Ino, Lock: held.Lock}} // by its own leave
	a.mu.Unlock()
	if r := lock(b, true, locks.Try, 1); r.Granted || r.Holder.Pid != 3 || r.Loan != 0 || !slices.Equal(recalled(a), []uint64{loan}) {
		t.Fatalf("another is told %+v, loans %v were recalled", r, recalled(a))
	}
	lock(a, true, locks.Unlock, 3)

	// What is not used any more is given back, so that nobody keeps count of it.
	forgets(b)
	a.mu.Lock()
	a.held = nil
	a.mu.Unlock()
	loan = lock(a, true, locks.Try, 2).Loan
	forgets(a)
	harness.Eventually(f.t, "the loan has ended", func() bool {
		return len(member(o, pg).Clients().Delegations()) == 0
	})
	if loan == 0 || !slices.Contains(recalled(a), loan) {
		t.Errorf("loan %d, %v were recalled", loan, recalled(a))
	}

	lock(a, true, locks.Try, 2)
	a.mu.Lock()
	a.frozen = true
	a.mu.Unlock()
	start, got := o.replicas.Ticks(), make(chan error, 1)
	go func() {
		r, err := o.Lock(b.ctx(t), pg, lockRequest(locks.Try, 1))
		if err == nil && !r.Granted {
			err = fmt.Errorf("held by %+v", r.Holder)
		}
		got <- err
	}()
	harness.Eventually(f.t, "another is answered", func() bool { b.sub.Heard(1); return len(got) == 1 })
	if err := <-got; err != nil {
		t.Errorf("the lock of who is silent is kept: %v", err)
	}
	if waited := o.replicas.Ticks() - start; waited < coherence.TimeoutTicks-2 || waited > 2*coherence.LeaseTicks {
		t.Errorf("waited for %d ticks", waited)
	}
}

// TestNoLockBeforeWhatWasMadeWithoutAsking: who was lent locks lets them go without asking. Others have
// them after the commit of what he did meanwhile, or had given up.
func TestNoLockBeforeWhatWasMadeWithoutAsking(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(f.t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg := f.m.Group(1)
	o := f.leader(pg)
	a, b := listen(t, o, 11), listen(t, o, 12)
	lock := func(l *listener, wait time.Duration) (locks.Answer, error) {
		ctx, cancel := context.WithTimeout(l.ctx(t), wait)
		defer cancel()
		r := lockRequest(locks.Test, l.sub.Session())
		r.Borrow = true
		return o.Lock(ctx, pg, r)
	}
	if _, err := lock(b, time.Minute); err != nil {
		t.Fatal(err)
	}
	f.forgets(pg, 12)
	if got, err := lock(a, time.Minute); err != nil || got.Loan == 0 {
		t.Fatalf("%+v, %v", got, err)
	}
	f.hush(pg, o.opt.ID)
	if _, err := o.Apply(t.Context(), pg, objstore.Request{}, create("a"), objstore.Ordered); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second finds no loan any more
		if got, err := lock(b, 500*time.Millisecond); err == nil {
			t.Errorf("%+v", got)
		}
	}
	f.mu.Lock()
	f.lost = nil
	f.mu.Unlock()
	if got, err := lock(b, time.Minute); err != nil || !got.Granted {
		t.Errorf("%+v, %v", got, err)
	}
}

// TestLentCycle: who waits for one another in volumes that are lent is told so: at once where both
// are, and also if one waits at a leader.
func TestLentCycle(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(f.t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1, 2)
	a, b := f.host(11, 1, 2), f.host(12, 1, 2)
	in := func(op locks.Op, owner uint64, vol objstore.VolumeID) locks.Request {
		r := lockRequest(op, owner)
		r.Ino = objstore.VolumeRoot(vol)
		return r
	}
	for _, shared := range []bool{false, true} {
		for i, vol := range []objstore.VolumeID{1, 2} {
			for _, op := range []locks.Op{locks.Try, locks.Unlock, locks.Wait} {
				if _, err := a.Lock(t.Context(), in(op, uint64(i+1), vol)); err != nil {
					t.Fatal(err)
				}
			}
		}
		if shared {
			if _, err := b.Lock(t.Context(), in(locks.Test, 1, 2)); err != nil {
				t.Fatal(err)
			}
		}
		ended := make(chan error, 2)
		for i, vol := range []objstore.VolumeID{2, 1} {
			go func() {
				_, err := a.Lock(t.Context(), in(locks.Wait, uint64(i+1), vol))
				if err != nil { // who is told lets go
					a.Lock(t.Context(), in(locks.Unlock, uint64(i+1), objstore.VolumeID(i+1)))
				}
				ended <- err
			}()
		}
		if one, other := <-ended, <-ended; !errors.Is(one, objstore.Deadlock) && !errors.Is(other, objstore.Deadlock) || one != nil && other != nil {
			t.Fatalf("shared %v: %v, %v", shared, one, other)
		}
		for i := range uint64(2) {
			for _, vol := range []objstore.VolumeID{1, 2} {
				if _, err := a.Lock(t.Context(), in(locks.Unlock, i+1, vol)); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

// TestLentTorture has processes of two hosts lock while the volume is lent to one of them, recalled,
// and leaders die: there are never two holders.
func TestLentTorture(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(f.t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg := f.m.Group(1)
	hosts := []*client.Client{f.host(11, 1), f.host(12, 1)}
	var away [2]sync.RWMutex // held to have no request of a host under way, nor a lock of it
	var has atomic.Int64     // who has the lock
	var rounds [2]atomic.Int64
	ctx, stop := context.WithTimeout(t.Context(), 4*time.Second)
	defer stop()
	round := func(r *rand.Rand, host int, owner uint64) error {
		away[host].RLock()
		defer away[host].RUnlock()
		op, wait := locks.Wait, t.Context()
		switch r.IntN(4) {
		case 0:
			op = locks.Try
		case 1:
			var giveUp context.CancelFunc
			wait, giveUp = context.WithTimeout(wait, time.Duration(r.IntN(3000))*time.Microsecond)
			defer giveUp()
		}
		a, err := hosts[host].Lock(wait, lockRequest(op, owner))
		if wait.Err() != nil && err != nil {
			return nil
		}
		if err != nil || !a.Granted {
			return err
		}
		self := int64(host)<<32 | int64(owner)
		if was := has.Swap(self); was != 0 {
			return fmt.Errorf("%x has the lock that %x has", self, was)
		}
		time.Sleep(time.Duration(r.IntN(100)) * time.Microsecond)
		if was := has.Swap(0); was != self {
			return fmt.Errorf("%x had the lock that %x has", was, self)
		}
		rounds[host].Add(1)
		_, err = hosts[host].Lock(t.Context(), lockRequest(locks.Unlock, owner))
		return err
	}
	var wg sync.WaitGroup
	for host := range hosts {
		for owner := range uint64(3) {
			wg.Go(func() {
				r := rand.New(rand.NewPCG(uint64(host), owner))
				for ctx.Err() == nil {
					if err := round(r, host, owner+1); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
	}
	for i := 0; ctx.Err() == nil; i++ {
		one := i % 2
		away[one].Lock()
		f.forgets(pg, uint64(11+one))
		time.Sleep(30 * time.Millisecond) // the other is alone
		if i%10 == 9 {
			o := f.leader(pg)
			f.kill(o.opt.ID)
			away[one].Unlock()
			time.Sleep(100 * time.Millisecond)
			f.start(o.opt.ID)
			continue
		}
		away[one].Unlock()
		time.Sleep(10 * time.Millisecond)
	}
	wg.Wait()
	t.Logf("locked %d and %d times", rounds[0].Load(), rounds[1].Load())
}
