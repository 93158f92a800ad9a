package coherence

import (
	"testing"

	"pillarbox/objstore"
)

func TestOwnership(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		c, r := l.reader(1), objstore.Request{Session: 1, Borrow: true}
		may := func(when string, ackEarly, replay bool) {
			t.Helper()
			l.locked(func() {
				if a, r := l.group.MayAckEarly(testVol, r), l.group.WillReplay(c.ctx(), testVol); a != ackEarly || r != replay {
					t.Errorf("%s: MayAckEarly %v, WillReplay %v", when, a, r)
				}
			})
		}
		l.pauseCommits(true)
		if p := c.propose(r); !p.Owner || p.Delegated {
			t.Errorf("first change: %+v", p)
		}
		may("before the owner record commits", false, false)
		l.pauseCommits(false)
		may("before the response", true, false)
		l.group.Responded(testVol)
		may("after the response", true, true)
		l.reader(2)
		may("with a second client", false, false)
		if p := c.propose(r); p.Owner || p.Delegated || l.committed[string(OwnerKey(testVol))] != nil {
			t.Errorf("change with a second client: %+v", p)
		}
	})
}

func TestOwnerReplaysFirst(t *testing.T) {
	run(t, func(t *testing.T, old *leader) {
		old.reader(1).propose(objstore.Request{Session: 1})
		l := old.failover()
		expect(t, old.group.AdmitReplay(old.clients[0].ctx(), 1), objstore.Elsewhere)
		owner := l.connect(1)
		read := start(t, l.connect(2).read)
		check(t, l.group.AdmitReplay(owner.ctx(), 1))
		owner.propose(objstore.Request{Session: 1, Made: 1})
		read.waits("the owner may replay more")
		if l.group.Owner(testVol) != 1 {
			t.Error("a replay changed the owner")
		}
		_, err := l.group.Reclaim(owner.ctx(), nil, nil)
		check(t, err)
		read.returns(nil)
	})
}

func TestLateOwnerIsFenced(t *testing.T) {
	run(t, func(t *testing.T, old *leader) {
		old.reader(1).propose(objstore.Request{Session: 1})
		l := old.failover()
		read := start(t, l.connect(2).read)
		l.tick(LeaseTicks)
		read.waits("the owner's lease has not expired")
		l.tick(2)
		read.returns(nil)
		expect(t, l.group.AdmitReplay(l.connect(1).ctx(), 1), objstore.Fenced)
		if l.group.Owner(testVol) != 0 || l.committed[string(OwnerKey(testVol))] != nil {
			t.Error("the expired session still owns the volume")
		}
	})
}

func TestRecallReturnsLocks(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		holder, other := l.reader(1), l.connect(2)
		r := objstore.Request{Session: 1, Borrow: true}
		seq := holder.borrow()
		if p := holder.propose(r); seq == 0 || !p.Delegated {
			t.Fatalf("the only client got delegation %d and %+v", seq, p)
		}
		lock := start(t, other.tryLock)
		lock.waits("the volume is delegated")
		if p := holder.push(); !p.Recall || p.Seq != seq {
			t.Fatalf("received %+v, want the recall of %d", p, seq)
		}
		if p := holder.propose(r); !p.Owner || p.Delegated {
			t.Errorf("change during the recall: %+v", p)
		}
		start(t, holder.read).returns(nil) // the recall may need the directory lock of that lookup
		own := start(t, holder.tryLock)
		own.waits("the table lacks the holder's locks")
		holder.Ack(objstore.Ack{Seq: seq}, testLock)
		own.returns(nil)
		lock.returns(errNotGranted)
		if holder.borrow() != 0 {
			t.Error("a shared volume was delegated")
		}
	})
}

func TestUnreturnedDelegationExpires(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		holder := l.reader(1)
		check(t, holder.tryLock())
		seq := holder.borrow()
		lock := start(t, l.connect(2).tryLock)
		l.tick(TimeoutTicks)
		lock.waits("the holder's lease has not expired")
		l.tick(2)
		lock.returns(nil)
		holder.Ack(objstore.Ack{Seq: seq}, testLock)
		if held := l.group.HeldLocks(); len(held) != 1 || held[0].Owner.Session != 2 {
			t.Errorf("after a late return, the locks are %+v", held)
		}
	})
}
