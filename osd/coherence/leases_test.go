package coherence

import (
	"slices"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

func TestInvalidationWaitsForAcknowledgement(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		author, a, b, elsewhere := l.reader(1), l.reader(2), l.reader(3), l.connect(4)
		check(t, l.group.BeginRead(elsewhere.ctx(), testVol+1))
		change := start(t, author.invalidate)
		a.Ack(objstore.Ack{Seq: a.push().Seq})
		change.waits("one client has not acknowledged")
		b.push()
		b = l.connect(3)
		change.waits("a client with a new stream may have kept its cache")
		b.Ack(objstore.Ack{Seq: b.push().Seq})
		change.returns(nil)
		if got := append(author.received(), elsewhere.received()...); len(got) != 0 {
			t.Errorf("the author and a client of another volume received %+v", got)
		}
	})
}

func TestPurgeSparesOpenFiles(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		author, other := l.reader(1), l.reader(2)
		purge := objstore.Purge{Vol: testVol, Inos: []objstore.Ino{testIno + 1, testIno + 2}}
		r := start(t, func() (err error) {
			purge, err = l.group.ExcludeOpen(author.ctx(), 1, purge)
			return err
		})
		other.Ack(objstore.Ack{Seq: other.push().Seq, Busy: []objstore.Ino{testIno + 1}})
		r.returns(nil)
		if !slices.Equal(purge.Inos, []objstore.Ino{testIno + 2}) {
			t.Errorf("purges %v", purge.Inos)
		}
	})
}

func TestLeaseExpiry(t *testing.T) {
	for name, silent := range map[string]bool{"silent": true, "does not acknowledge": false} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, l *leader) {
				author, other := l.reader(1), l.reader(2)
				other.silent = silent
				change := start(t, author.invalidate)
				l.pauseCommits(true)
				l.tick(TimeoutTicks)
				check(t, l.sessions.Check(other.lease))
				l.tick(1)
				expect(t, other.read(), objstore.Unavailable)
				l.tick(LeaseTicks)
				change.waits("the removal of the session is not committed")
				if !l.group.MayChange(2) {
					t.Error("the session is gone before its removal has committed")
				}
				l.pauseCommits(false)
				l.tick(1)
				change.returns(nil)
				if l.group.MayChange(2) || l.committed[string(SessionKey(2))] != nil || l.removals.Load() != 1 {
					t.Errorf("the session remains; %d removals were reported", l.removals.Load())
				}
			})
		})
	}
}

func TestStalledHostIgnoresHeartbeats(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		c := l.connect(1)
		l.stalled.Store(true)
		c.Heard(1)
		l.stalled.Store(false)
		c.Heard(2)
		if got := c.received(); len(got) != 1 || got[0].Beat != 2 {
			t.Errorf("received %+v", got)
		}
	})
}

func TestReadsReuseAConfirmation(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		c := l.connect(1)
		read := func(when string, confirms int64) {
			t.Helper()
			check(t, c.read())
			if got := l.confirms.Load(); got != confirms {
				t.Fatalf("%s: %d confirmations, want %d", when, got, confirms)
			}
		}
		l.pauseCommits(true)
		read("first read", 1)
		read("with an uncommitted session record", 2)
		l.pauseCommits(false)
		l.tick(int64(confirmationTime/Tick) - 1)
		read("with a recent confirmation", 2)
		l.tick(1)
		read("with an old confirmation", 3)
	})
}

func TestReclaimAfterLeaderChange(t *testing.T) {
	run(t, func(t *testing.T, old *leader) {
		holder := old.reader(1)
		old.reader(2)
		check(t, holder.tryLock())
		l := old.failover()
		if got := holder.received(); len(got) != 1 || !slices.Equal(got[0].Lost, []uint32{testPG}) {
			t.Errorf("after the leader stepped down, the client received %+v", got)
		}
		holder = l.connect(1)
		newcomer := l.reader(3)
		expect(t, holder.read(), objstore.Unavailable)
		lock := start(t, newcomer.tryLock)
		if known, err := l.group.Reclaim(holder.ctx(), []objstore.VolumeID{testVol}, []locks.Held{testLock}); !known || err != nil {
			t.Fatalf("reclaim: known %v, %v", known, err)
		}
		check(t, holder.read())
		l.tick(LeaseTicks)
		lock.waits("session 2 may still reclaim")
		l.tick(2)
		lock.returns(errNotGranted)

		change := start(t, newcomer.invalidate)
		holder.Ack(objstore.Ack{Seq: holder.push().Seq})
		change.returns(nil)
		if known, err := l.group.Reclaim(l.connect(2).ctx(), nil, nil); known || err != nil {
			t.Errorf("reclaim of an expired lease: known %v, %v", known, err)
		}
	})
}

func TestForgetNeedsAnIdleVolume(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		a, b := l.reader(1), l.reader(2)
		l.tick(IdleTicks)
		check(t, l.group.Forget(b.ctx(), []objstore.VolumeID{testVol}))
		if a.borrow() != 0 {
			t.Fatal("a recently used volume was forgotten")
		}
		l.tick(1)
		check(t, l.group.Forget(b.ctx(), []objstore.VolumeID{testVol}))
		if a.borrow() == 0 {
			t.Fatal("an idle volume was not forgotten")
		}
	})
}
