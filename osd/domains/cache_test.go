package domains

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

func TestCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		full := quota.Usage{Used: quota.Amount{Bytes: 9}, Limit: quota.Amount{Bytes: 5}}
		results, loads := make(chan error), 0
		c := New(func(ctx context.Context, _ objstore.Ino) (quota.Usage, time.Duration, error) {
			loads++
			select {
			case err := <-results:
				return full, Refresh, err
			case <-ctx.Done():
				return quota.Usage{}, 0, ctx.Err()
			}
		})
		defer c.Close()
		check := func(what string, want quota.Usage, wantWait time.Duration, wantLoads int) {
			t.Helper()
			began := time.Now()
			got := c.Get(t.Context(), 7)
			synctest.Wait()
			if wait := time.Since(began); got != want || wait != wantWait || loads != wantLoads {
				t.Fatalf("%s: %+v after %v and %d loads, want %+v, %v, %d", what, got, wait, loads, want, wantWait, wantLoads)
			}
		}
		go func() { results <- nil }()
		check("first use", full, 0, 1)
		check("cached", full, 0, 1)
		time.Sleep(Refresh)
		check("during a refresh", full, 0, 2)
		time.Sleep(Refresh)
		check("expired while the load hangs", quota.Usage{}, maxWait, 2)
		results <- objstore.Unavailable
		synctest.Wait()
		check("after a failed load", quota.Usage{}, 0, 2)
		time.Sleep(2 * Refresh)
		check("while the outage lasts", quota.Usage{}, 0, 3)
		results <- nil
		synctest.Wait()
		check("after the outage", full, 0, 3)
		c.Forget(7)
		check("forgotten", quota.Usage{}, maxWait, 4)
	})
}
