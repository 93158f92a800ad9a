package recovery

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"

	"pillarbox/objstore"
)

// Two OSDs hold each other's shards, and as many shards are damaged as the code tolerates.
// Recovery must never leave fewer than two good ones.
func TestCycleWithDamagedShards(t *testing.T) {
	positions := []int{1, 0, 2, 3} // by shard: its OSD's position in the acting set
	for first := range positions {
		for second := range first {
			t.Run(fmt.Sprint(first, second), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, shards := newCluster(t, 4, &objstore.Coding{K: 2, M: 2}), encode(t)
					id, acting, _ := c.chunk(1)
					for shard, at := range positions {
						c.put(id, shards[shard], acting[at])
						c.osds[acting[at]].damaged[id] = shard == first || shard == second
					}
					for _, o := range c.osds {
						c.start(o.Run)
					}
					for range 10 {
						c.advance(retryInterval)
					}
					for _, o := range c.osds { // as the scrubber does
						if _, err := o.readOrRepair(t.Context(), &inspection{Chunk: Chunk{ID: id}}); err != nil {
							t.Fatal(err)
						}
					}
					for range 20 {
						c.advance(retryInterval)
					}
					for shard, osd := range acting {
						if got, err := c.osds[osd].FetchChunk(t.Context(), id); err != nil || !bytes.Equal(got, shards[shard]) {
							t.Errorf("osd.%d does not have shard %d: %v", osd, shard, err)
						}
					}
				})
			})
		}
	}
}
