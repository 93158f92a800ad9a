package diskcache

import (
	"strconv"
	"strings"
	"time"

	"pillarbox/internal/core/erasure"
	"pillarbox/objstore"
)

// A host may never learn that a cached message was deleted. But nothing reads such a
// message again, so the cache removes the unencrypted chunks that are no longer used.

const (
	expireEvery = 12 * time.Hour // on the wall clock, like the times of the files
	expirePoll  = 5 * time.Second
)

func (c *Cache) expireLoop() {
	tick := time.NewTicker(expirePoll)
	defer tick.Stop()
	var last time.Time
	for {
		select {
		case <-c.quit:
			return
		case <-tick.C:
		}
		if now := time.Now().Round(0); now.Sub(last).Abs() >= expireEvery && c.expire(now) {
			last = now
		}
	}
}

// expire removes the unused, unencrypted chunks. It reports whether it has visited all shards.
func (c *Cache) expire(now time.Time) bool {
	var failed error
	for i := range shards {
		select {
		case <-c.quit:
			return false
		default:
		}
		if c.Stats().Away != "" {
			return false
		}
		files, _, err := c.dropShard(i, func(e entry) bool { return erasure.Due(e.used, now) && !encrypted(e.name) })
		c.evicted.Add(uint64(files))
		if err != nil {
			failed = err
		}
	}
	if failed != nil {
		c.opt.Log.Warn("cannot remove unused, unencrypted mail from the disk cache", "dir", c.opt.Dir, "err", failed)
	}
	return true
}

// encrypted reports whether a file name is that of an encrypted chunk.
func encrypted(name string) bool {
	version, err := strconv.ParseUint(name[strings.LastIndexByte(name, '-')+1:], 16, 64)
	return err == nil && objstore.ChunkID{Version: version}.Sealed()
}
