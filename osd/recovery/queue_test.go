package recovery

import (
	"testing"
	"testing/synctest"
)

func TestOneSweepServesAllTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks, limit = 400, 8
		c := newCluster(t, 3, nil)
		for n := range uint64(chunks) {
			id, _, _ := c.chunk(n)
			c.put(id, body, 0)
		}
		for id, o := range c.osds {
			o.boot(id, limit)
		}
		c.wait(saveInterval)
		c.expectInPlace("after recovery", chunks)
		c.with(func() {
			if n := c.osds[0].passes; n != 1 {
				t.Errorf("%d walks over the keys", n)
			}
		})
	})
}
