package domains

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

func TestTightestOfEachLimit(t *testing.T) {
	states := map[objstore.Ino]quota.Usage{
		4: {Used: quota.Amount{Bytes: 5, Files: 1}, Limit: quota.Amount{Bytes: 50, Files: 2}},
		5: {Used: quota.Amount{Bytes: 99, Files: 9}, Limit: quota.Amount{Bytes: 100}},
	}
	c := New(func(_ context.Context, dir objstore.Ino) (quota.Usage, time.Duration, error) {
		return states[dir], time.Hour, nil
	})
	defer c.Close()
	want := quota.Usage{Used: quota.Amount{Bytes: 99, Files: 1}, Limit: quota.Amount{Bytes: 100, Files: 2}}
	if got := c.Tightest(t.Context(), []objstore.Ino{3, 4, 5}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestTightestWaitsOnceInOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(func(context.Context, objstore.Ino) (quota.Usage, time.Duration, error) {
			time.Sleep(2 * maxWait)
			return quota.Usage{}, 0, objstore.Unavailable
		})
		defer c.Close()
		const domain = 3
		for i, want := range []time.Duration{maxWait, 0, 0} {
			began, hash := time.Now(), objstore.Ino(10*i+10)
			if c.Tightest(t.Context(), []objstore.Ino{hash, hash + 1, domain}); time.Since(began) != want {
				t.Errorf("delivery %d waited %v, want %v", i, time.Since(began), want)
			}
			time.Sleep(3 * maxWait)
		}
	})
}
