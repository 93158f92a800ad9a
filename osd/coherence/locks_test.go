package coherence

import (
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

func TestLockHandOver(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		a, b := l.reader(1), l.reader(2)
		check(t, a.tryLock())
		wait := start(t, b.waitLock)
		l.tick(int64(lockWait/Tick) - 1)
		wait.waits("the lock is held")
		if waits := l.group.Waits(); len(waits) != 1 {
			t.Errorf("waiters: %+v", waits)
		}
		l.tick(1)
		wait.returns(errNotGranted)

		wait = start(t, b.waitLock)
		l.pauseCommits(true)
		a.propose(objstore.Request{Session: 1})
		unlock := start(t, func() error { return a.lock(locks.Unlock) })
		unlock.waits("a change under the lock is not committed")
		wait.waits("the lock is still held")
		l.pauseCommits(false)
		unlock.returns(nil)
		wait.returns(nil)

		wait = start(t, a.waitLock)
		b.Close()
		wait.waits("the closed session still has its record")
		l.tick(2)
		wait.returns(nil)
	})
}

func TestLockWaitsForTheSessionRecord(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		l.pauseCommits(true)
		lock := start(t, l.connect(1).tryLock)
		lock.waits("the next leader would not wait for this session")
		l.pauseCommits(false)
		lock.returns(nil)
	})
}

func TestReclaimSupersedesEarlierRequests(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		c := l.reader(1)
		later := c.lease
		later.Turn++
		_, err := l.group.Reclaim(objstore.WithLease(t.Context(), later), nil, nil)
		check(t, err)
		expect(t, c.tryLock(), objstore.Unavailable)
		_, err = l.group.Reclaim(c.ctx(), nil, []locks.Held{testLock})
		expect(t, err, objstore.Unavailable)
		if held := l.group.HeldLocks(); len(held) != 0 {
			t.Errorf("late requests set %+v", held)
		}
	})
}

func TestStepDownEndsLockWaits(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		a, b := l.reader(1), l.reader(2)
		check(t, a.tryLock())
		wait := start(t, b.waitLock)
		l.failover()
		wait.returns(objstore.Elsewhere)
		if held := l.group.HeldLocks(); len(held) != 0 {
			t.Errorf("a former leader keeps %+v", held)
		}
	})
}
