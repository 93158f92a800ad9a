package client_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
)

func TestChunksOfAFileAvoidEachOther(t *testing.T) {
	const files, groups, osds = 4000, 128, 12
	for _, flags := range []uint64{0, objstore.SealedVersion} {
		bubble(t, func(t *testing.T) {
			c := newCluster(t, osds, replicated(3, 2))
			c.next(func(m *objstore.Map) { m.Data().PGs = groups })
			cl := c.client(client.Options{Sealed: func(context.Context, objstore.VolumeID) (bool, error) { return flags != 0, nil }})
			var versions []uint64
			byGroup, busiest := make([]int, groups), 0
			for file := range objstore.Ino(files) {
				byOSD := make([]int, osds)
				for index := range uint32(4) {
					id, err := cl.NewChunk(t.Context(), root+1+file, index)
					if err != nil {
						t.Fatal(err)
					}
					id.Version |= flags
					versions = append(versions, id.Version)
					byGroup[c.m.Data().ChunkPG(id)]++
					for _, o := range c.acting(id) {
						byOSD[o.id]++
					}
				}
				busiest += slices.Max(byOSD)
			}
			if mean := float64(busiest) / files; mean > 1.5 {
				t.Errorf("the busiest OSD stores %.2f of a file's 4 chunks", mean)
			}
			if mean := len(versions) / groups; slices.Min(byGroup) < mean*2/3 || slices.Max(byGroup) > mean*4/3 {
				t.Errorf("uneven groups: %v", byGroup)
			}
			slices.Sort(versions)
			if used := slices.Max(versions) - versions[0]; used > 4*files+8*groups {
				t.Errorf("%d chunks used %d numbers", len(versions), used)
			}
			if len(slices.Compact(versions)) != 4*files {
				t.Error("a chunk number was used twice")
			}
		})
	}
}

func TestLargeReadsUseOneIdleReplicaEach(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, replicated(3, 2))
		cl, data := c.client(client.Options{}), content(1<<20)
		for _, o := range c.osds {
			o.set(only("ReadChunk", takes(100*time.Millisecond))) // 10 MB/s
		}
		var readers sync.WaitGroup
		for _, id := range []objstore.ChunkID{chunk(3), chunk(6), chunk(9)} { // with the same first choice
			mustPut(t, cl, id, data)
			readers.Go(func() { mustRead(t, cl, id, data) })
		}
		readers.Wait()
		for id, o := range c.osds {
			if n := o.count("ReadChunk"); n != 1 {
				t.Errorf("osd.%d received %d of 3 reads", id, n)
			}
		}
		c.byReading(cl, chunk(1), data)[0].set(hangs)
		took(t, 0, time.Second, func() { mustRead(t, cl, chunk(1), data) })
	})
}
