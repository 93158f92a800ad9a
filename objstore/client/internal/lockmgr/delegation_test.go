package lockmgr

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/locks"
)

// newDelegatedClient returns a client with delegation 6, in which owner 1 holds a lock.
func newDelegatedClient(t *testing.T) *fakeClient {
	c := newFakeClient(t)
	c.RecordDelegation(0, c.Stamp(0), testVolume, 6)
	c.expect(writeLock(locks.Try, 1), true, 0)
	c.expect(writeLock(locks.Try, 2), false, 0)
	return c
}

func TestRecallEndsOnlyItsDelegation(t *testing.T) {
	c := newDelegatedClient(t)
	for requests, number := range []uint64{5, 6} {
		if held := c.ReturnDelegation(testVolume, c.stream, number); len(held) != 1 {
			t.Errorf("recall %d reports %v", number, held)
		}
		c.expect(writeLock(locks.Test, 1), true, requests)
	}
}

func TestDelegationEndsWithItsStream(t *testing.T) {
	c := newDelegatedClient(t)
	c.stream = &lease.Stream{}
	c.expect(writeLock(locks.Test, 1), true, 1)
	if c.reclaims != 1 {
		t.Errorf("%d reclaims, but the leader lacks the local locks", c.reclaims)
	}
}

func TestLocalWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDelegatedClient(t)
		time.AfterFunc(deadlockInterval/2, func() { c.expect(writeLock(locks.Unlock, 1), true, 0) })
		c.expect(writeLock(locks.Wait, 2), true, 0)
		synctest.Wait()

		began := time.Now()
		c.expect(writeLock(locks.Wait, 3), true, 1)
		if time.Since(began) != deadlockInterval || c.reclaims != 1 {
			t.Errorf("the request moved to the leader after %v and %d reclaims", time.Since(began), c.reclaims)
		}
	})
}

func TestNoDelegationWhileRequestsWaitAtTheLeader(t *testing.T) {
	c := newFakeClient(t)
	c.waits = func() ([]locks.Waiting, error) { return nil, nil }
	c.respond = func(ctx context.Context, r locks.Request) (locks.Answer, error) {
		c.respond = grant(7)
		c.expect(writeLock(locks.Test, 2), true, 1)
		c.expect(writeLock(locks.Test, 2), true, 1)
		return grant(0)(ctx, r)
	}
	c.expect(writeLock(locks.Wait, 1), true, 3)
	c.expect(writeLock(locks.Test, 1), true, 1)
	c.expect(writeLock(locks.Test, 1), true, 0)
}

func TestOnlyAFirstLockWaitsForARecall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeClient(t)
		c.paused = make(chan struct{})
		wantWait := func(r locks.Request, want time.Duration) {
			t.Helper()
			began := time.Now()
			if _, err := c.Lock(t.Context(), r); err != nil || time.Since(began) != want {
				t.Errorf("%+v takes %v, want %v: %v", r, time.Since(began), want, err)
			}
		}
		wantWait(writeLock(locks.Try, 1), maxPause)
		wantWait(writeLock(locks.Try, 1), 0)
		wantWait(writeLock(locks.Unlock, 1), 0)
		nested := writeLock(locks.Try, 1)
		nested.UnderLockFile = true
		wantWait(nested, 0)
		wantWait(writeLock(locks.Unlock, 1), 0)
		time.AfterFunc(maxPause/2, func() { close(c.paused) })
		wantWait(writeLock(locks.Wait, 1), maxPause/2)
	})
}
