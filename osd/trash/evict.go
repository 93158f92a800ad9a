package trash

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// evictionNotice is how long Status reports an eviction.
const evictionNotice = time.Hour

// Eviction is the latest removal of trash for lack of space.
type Eviction struct {
	Time    time.Time
	Deleted time.Time // when the newest evicted file was deleted
}

// underPressure reports whether an OSD is close to refusing writes.
func underPressure(m *objstore.Map) bool { return slices.ContainsFunc(m.OSDs, lacksSpace) }

func lacksSpace(o objstore.OSDInfo) bool {
	return o.Up && o.In && !o.Witness && (o.Full == objstore.BackfillFull || o.Full == objstore.Full)
}

// evictionHelps reports whether eviction can relieve such an OSD. Any volume may have chunks on
// it, so all leaders evict.
func evictionHelps(m *objstore.Map) bool {
	return slices.ContainsFunc(m.OSDs, func(o objstore.OSDInfo) bool { return lacksSpace(o) && !o.KeepTrash })
}

// Evictable returns an upper bound of the bytes that repeated calls of Evict can free.
func (e *Expirer) Evictable(ctx context.Context) (bytes uint64) {
	if !e.possible() {
		return 0
	}
	e.refresh(ctx)
	holds := e.store.Map().Holds
	found, _ := e.find(func(l located) bool { return e.evictable(holds, l) })
	for _, l := range found {
		bytes += l.Bytes
	}
	return bytes
}

func (e *Expirer) evictable(holds objstore.Holds, l located) bool {
	return l.OldestFile != 0 && l.OldestFile <= e.released(holds, l)
}

// Evict removes the oldest files from the trash, about one Store.EvictionStep of them,
// and reports whether there were any. Directories stay, for the paths of other entries.
func (e *Expirer) Evict(ctx context.Context) (evicted bool) {
	if !e.possible() {
		return false
	}
	e.refresh(ctx)
	byAge := func(a, b located) int { return cmp.Compare(a.OldestFile, b.OldestFile) }
	holds := e.store.Map().Holds
	evictable := func(l located) bool { return e.evictable(holds, l) }
	queue, _ := e.find(evictable)
	slices.SortFunc(queue, byAge)
	var freed uint64
	var newest int64
	for step := e.store.EvictionStep(); freed < step && len(queue) > 0 && ctx.Err() == nil; {
		l, last := queue[0], int64(math.MaxInt64)
		if queue = queue[1:]; len(queue) > 0 {
			last = queue[0].OldestFile
		}
		holds = e.store.Map().Holds
		last = min(last, e.released(holds, l))
		err := e.remove(ctx, l, func(entry objstore.TrashEntry) verdict {
			switch {
			case entry.Deleted > last || freed >= step:
				return stop
			case entry.Attr.IsDir():
				return skip
			case entry.Attr.Nlink == 0:
				freed += entry.Attr.Blocks * 512
			}
			newest = max(newest, entry.Deleted)
			return take
		})
		if err == nil {
			l.TrashSummary, err = e.summarize(l.pg, l.vol)
		}
		if err != nil {
			e.report(ctx, "cannot evict trash", err)
			continue
		}
		if evicted = newest != 0; evictable(l) {
			i, _ := slices.BinarySearchFunc(queue, l, byAge)
			queue = slices.Insert(queue, i, l)
		}
	}
	if evicted {
		e.noteEviction(time.Unix(0, newest))
	}
	return evicted
}

func (e *Expirer) noteEviction(deleted time.Time) {
	e.mu.Lock()
	rare.Hit(rare.TrashEvicted)
	first := e.clock.Since(e.eviction.Time) >= evictionNotice
	e.eviction = Eviction{Time: e.clock.Now(), Deleted: deleted}
	e.mu.Unlock()
	if first {
		e.log.Warn("removing the oldest trash before its retention ends, because space is low")
	}
}
