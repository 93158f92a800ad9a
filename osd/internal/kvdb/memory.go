package kvdb

import (
	"github.com/dgraph-io/badger/v4"

	"pillarbox/internal/core/tuning"
)

const minCache = 32 << 20

// cacheSize gives the block cache half of the spare memory. The garbage collector needs the other half.
func cacheSize(memory int64) int64 { return minCache + max(memory-tuning.MinMemory, 0)/2 }

// fitCache shrinks the block cache to leave space for the table indexes, which stay in memory.
func (d *DB) fitCache() error {
	if d.opt.Memory == 0 {
		return nil
	}
	var indexes int64
	for _, t := range d.badger.Tables() {
		indexes += int64(t.IndexSz)
	}
	if need := tuning.MinMemory + indexes; need > d.opt.Memory {
		d.opt.Log.Warn("the OSD may exceed its memory setting; raise it", "needed_bytes", need)
	}
	cache, err := d.badger.CacheMaxCost(badger.BlockCache, cacheSize(d.opt.Memory-indexes))
	d.opt.Log.Info("database memory", "index_bytes", indexes, "cache_bytes", cache)
	return err
}
