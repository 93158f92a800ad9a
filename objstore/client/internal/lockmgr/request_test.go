package lockmgr

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

func TestOvertakenGrantIsRepeated(t *testing.T) {
	for name, overtake := range map[string]func(*fakeClient){
		"recall":  func(c *fakeClient) { c.ReturnDelegation(testVolume, c.stream, 5) },
		"reclaim": func(c *fakeClient) { c.BeginTurn(0, allVolumes) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newFakeClient(t)
			c.respond = func(ctx context.Context, r locks.Request) (locks.Answer, error) {
				overtake(c)
				c.respond = grant(0)
				return grant(5)(ctx, r)
			}
			c.expect(writeLock(locks.Try, 1), true, 2)
			c.expect(writeLock(locks.Test, 1), true, 1) // the delegation does not count
			if !c.Holds(testIno, locks.Owner{ID: 1}) {
				t.Error("the lock is not recorded")
			}
		})
	}
}

func TestLostResponseRequiresReclaim(t *testing.T) {
	for _, tc := range []struct {
		op               locks.Op
		losses, reclaims int
	}{{locks.Try, 0, 0}, {locks.Try, 1, 1}, {locks.Try, 2, 1}, {locks.Unlock, 1, 1}, {locks.Test, 2, 0}} {
		c := newFakeClient(t)
		c.respond = func(ctx context.Context, r locks.Request) (locks.Answer, error) {
			if len(c.requests) <= tc.losses {
				return locks.Answer{}, objstore.Unavailable
			}
			return grant(0)(ctx, r)
		}
		_, err := c.Lock(t.Context(), writeLock(tc.op, 1))
		if (err != nil) != (tc.losses == 2) || c.reclaims != tc.reclaims || c.Locked(testIno) != (tc.op == locks.Try && err == nil) {
			t.Errorf("%+v: %d reclaims, locked: %v, error: %v", tc, c.reclaims, c.Locked(testIno), err)
		}
	}
}

func TestFailedUnlockIsNotReclaimed(t *testing.T) {
	c := newFakeClient(t)
	c.expect(writeLock(locks.Try, 1), true, 1)
	c.respond = func(context.Context, locks.Request) (locks.Answer, error) {
		return locks.Answer{}, objstore.Unavailable
	}
	_, err := c.Lock(t.Context(), writeLock(locks.Unlock, 1))
	if _, held := c.BeginTurn(0, allVolumes); err == nil || len(held) > 0 {
		t.Errorf("reclaimed %v after an unlock that returned %v", held, err)
	}
}

func TestFlockConversionUnlocksFirst(t *testing.T) {
	c, r := newFakeClient(t), writeLock(locks.Try, 1)
	r.Lock.Owner.Flock = true
	c.expect(r, true, 1)
	r.Lock.Write = false
	c.expect(r, true, 2)
	if want := []locks.Op{locks.Try, locks.Unlock, locks.Try}; !slices.Equal(c.requests, want) {
		t.Errorf("sent %v, want %v", c.requests, want)
	}
}

func TestDeadlockNeedsTwoCompleteGraphs(t *testing.T) {
	self, other := locks.Owner{Session: testSession, ID: 1}, waiter(1)
	cycle := []locks.Waiting{{Owner: self, Wait: 1, For: []locks.Owner{other}}, {Owner: other, Wait: 1, For: []locks.Owner{self}}}
	for name, tc := range map[string]struct {
		second []locks.Waiting
		err    error
		want   error
	}{
		"stable cycle":      {cycle, nil, objstore.Deadlock},
		"transient cycle":   {cycle[:1], nil, context.DeadlineExceeded},
		"an OSD is missing": {cycle, objstore.Unavailable, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, calls := newFakeClient(t), 0
			c.respond = func(ctx context.Context, _ locks.Request) (locks.Answer, error) {
				<-ctx.Done()
				return locks.Answer{}, ctx.Err()
			}
			c.waits = func() ([]locks.Waiting, error) {
				if calls++; calls%2 == 0 {
					return tc.second, tc.err
				}
				return cycle, nil
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if _, err := c.Lock(ctx, writeLock(locks.Wait, 1)); !errors.Is(err, tc.want) || c.reclaims != 1 {
				t.Errorf("%s: got %v and %d reclaims, want %v and 1", name, err, c.reclaims, tc.want)
			}
		})
	}
}
