package recovery

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

func TestChunkMustBeOrphanedTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		collector := NewCollector(c.osds[0], time.Hour, c.options(0))
		c.start(collector.Run)
		var ids []objstore.ChunkID
		for n := range uint64(3) {
			id, _, _ := c.chunk(n)
			c.put(id, body, 0)
			ids = append(ids, id)
		}
		orphan, inFlight, freedLater := ids[0], ids[1], ids[2]
		c.with(func() { c.unreferenced[orphan], c.unreferenced[inFlight] = true, true })
		collector.CheckChunks(t.Context(), ids)
		c.advance(time.Hour - collectInterval)
		c.expect("during the grace period", orphan, 0)
		collector.CheckChunks(t.Context(), ids) // does not restart the period
		c.with(func() { c.unreferenced[inFlight], c.unreferenced[freedLater] = false, true })
		c.advance(collectInterval)
		c.expect("orphaned at both checks", orphan)
		c.expect("referenced at the second check", inFlight, 0)
		c.expect("referenced at the first check", freedLater, 0)
	})
}

func TestInodeMustBeUnlinkedTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		collector := NewCollector(c.osds[0], time.Hour, c.options(0))
		c.start(collector.Run)
		expect := func(when string, want ...objstore.Ino) {
			t.Helper()
			var got []objstore.Ino
			c.with(func() { got = slices.Sorted(maps.Keys(c.unlinked)) })
			if !slices.Equal(got, want) {
				t.Fatalf("%s: unlinked inodes %v, want %v", when, got, want)
			}
		}
		a, b, late := objstore.MakeIno(1, 2), objstore.MakeIno(1, 3), objstore.MakeIno(1, 4)
		c.with(func() { c.unlinked[a], c.unlinked[b] = true, true })
		collector.CheckGroup(0)
		c.advance(inodeGrace - 1)
		c.with(func() { c.unlinked[late] = true })
		collector.CheckGroup(0)
		c.advance(0)
		expect("during the grace period", a, b, late)
		c.advance(1)
		expect("after the grace period", late)

		c.with(func() { c.purgeErr = objstore.Unavailable })
		c.advance(inodeGrace)
		expect("after a failed purge", late)
		c.with(func() { c.purgeErr = nil })
		c.advance(inodeGrace)
		expect("after the retry")
	})
}
