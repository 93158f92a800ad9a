package scrub

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const (
	damageFile     = "damage.json"
	maxListed      = 10000
	reviewInterval = 5 * time.Second  // between checks for chunks that were deleted
	firstRetry     = time.Second      // after a repair that has not reached every OSD
	repairInterval = 10 * time.Minute // the longest time between attempts to repair one chunk
)

// Damage is the unrepaired damage that reads and scrubs have found.
type Damage struct {
	Chunks int
	IDs    []objstore.ChunkID // of those that are listed, sorted
	Lost   int                // those of Chunks that are known to have no good copy
	Inodes []objstore.Ino     // that own the lost chunks, sorted
	Cause  string             // why one of the other chunks is not repaired; "" if there is none
}

// Damage returns the known damage.
func (s *Scrubber) Damage() Damage {
	l := s.damage
	l.mu.Lock()
	defer l.mu.Unlock()
	all := maps.Clone(l.missing)
	maps.Copy(all, l.chunks)
	d := Damage{Chunks: len(all) + l.unlisted, IDs: slices.SortedFunc(maps.Keys(all), compareIDs)}
	for id, c := range all {
		if c.lost {
			d.Lost, d.Inodes = d.Lost+1, append(d.Inodes, id.Ino)
		} else {
			d.Cause = max(d.Cause, c.cause) // any one, but the same each time
		}
	}
	switch {
	case d.Cause != "":
	case d.Lost < len(all):
		d.Cause = "their repair is in progress"
	case l.unlisted > 0:
		d.Cause = "the list of damaged chunks is incomplete; run 'pillarbox scrub'"
	}
	slices.Sort(d.Inodes)
	d.Inodes = slices.Compact(d.Inodes)
	return d
}

func compareIDs(a, b objstore.ChunkID) int {
	return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Version, b.Version))
}

// Recheck verifies a chunk at once, and repairs it if necessary.
func (s *Scrubber) Recheck(ctx context.Context, id objstore.ChunkID) error {
	_, _, err := s.check(ctx, id)
	return err
}

// RetryRepairs rechecks the matching damaged chunks, except those that are known to be lost.
func (s *Scrubber) RetryRepairs(ctx context.Context, match func(objstore.ChunkID) bool) error {
	for id, c := range s.damage.snapshot() {
		if c.lost || !match(id) {
			continue
		}
		if err := s.Recheck(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// Report records that a read found a chunk damaged or missing. It does not block.
func (s *Scrubber) Report(id objstore.ChunkID) { s.damage.add(id) }

// SaveDamage makes the reported damage durable, without waiting for RunRepairs.
func (s *Scrubber) SaveDamage() error { return s.damage.save() }

// Recovered records that a chunk was stored again. If it is listed, the next review checks it. It does not block.
func (s *Scrubber) Recovered(id objstore.ChunkID) {
	l := s.damage
	l.mu.Lock()
	defer l.mu.Unlock()
	if c, listed := l.chunks[id]; listed {
		c.retryAt = time.Time{}
		l.chunks[id] = c
	}
}

// RunRepairs repairs reported chunks, forgets deleted ones and saves the damage
// list, until ctx ends.
func (s *Scrubber) RunRepairs(ctx context.Context) {
	tick := s.clock.NewTicker(reviewInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		var retry <-chan time.Time
		if s.damage.retriesSoon() {
			retry = s.clock.After(firstRetry)
		}
		select {
		case <-tick.Chan():
		case <-retry:
		case <-s.damage.added:
		case <-ctx.Done():
		}
		// A restart must not forget damage, even if the repair below takes long.
		if err := errors.Join(s.damage.save(), s.review(ctx), s.reviewMissing(ctx), s.damage.save()); err != nil {
			s.log.Warn("cannot update the list of damaged chunks", "err", err)
		}
	}
}

func (s *Scrubber) review(ctx context.Context) error {
	var first error
	for id, c := range s.damage.snapshot() {
		switch {
		case ctx.Err() != nil:
			return nil
		case s.store.Removed(id):
			s.damage.remove(id)
		case !s.clock.Now().Before(c.retryAt):
			if _, _, err := s.check(ctx, id); err != nil && ctx.Err() == nil {
				s.damage.failed(id, false, err, s.clock.Now())
				first = cmp.Or(first, err)
			}
		}
	}
	return first
}

// damagedChunk is the outcome of the last attempt to repair a chunk. It is not saved:
// after a restart, a chunk counts as lost only when an attempt has confirmed that.
type damagedChunk struct {
	lost    bool
	cause   string
	delay   time.Duration // before the next attempt
	retryAt time.Time
}

// damageList holds the damaged chunks.
type damageList struct {
	file  string
	added chan struct{}

	saving sync.Mutex // before mu

	mu       sync.Mutex
	chunks   map[objstore.ChunkID]damagedChunk
	missing  map[objstore.ChunkID]damagedChunk // pooled chunks that no running OSD has
	unlisted int                               // found by the last scrub and not in chunks
	dirty    bool
}

type savedDamage struct {
	Chunks   []objstore.ChunkID `json:"chunks"`
	Missing  []objstore.ChunkID `json:"missing,omitempty"`
	Unlisted int                `json:"unlisted,omitempty"`
}

// loadDamage reads the list. Without one, the count of the last scrub stands in for it.
func loadDamage(dir string, scrubbed int, log *slog.Logger) *damageList {
	l := &damageList{file: filepath.Join(dir, damageFile), added: make(chan struct{}, 1), chunks: map[objstore.ChunkID]damagedChunk{}}
	var saved savedDamage
	if err := load(l.file, &saved); err != nil {
		saved = savedDamage{Unlisted: scrubbed}
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("cannot read the list of damaged chunks; run 'pillarbox scrub'", "err", err)
			saved.Unlisted = max(scrubbed, 1) // the file is written only after damage
		}
	}
	l.unlisted, l.missing = saved.Unlisted, map[objstore.ChunkID]damagedChunk{}
	for _, id := range saved.Missing {
		l.missing[id] = damagedChunk{}
	}
	for _, id := range saved.Chunks {
		l.chunks[id] = damagedChunk{}
	}
	l.added <- struct{}{} // check them at once
	return l
}

// add lists a chunk for repair, unless the list is full.
func (l *damageList) add(id objstore.ChunkID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, listed := l.chunks[id]; !listed {
		l.put(id, damagedChunk{})
	}
}

// failed records a failed attempt to repair a chunk. It returns false if the list is full.
// Unless the chunk is lost, the first retries come soon: an unreachable OSD may return.
func (l *damageList) failed(id objstore.ChunkID, lost bool, cause error, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	delay := min(max(2*l.chunks[id].delay, firstRetry), repairInterval)
	if lost {
		delay = repairInterval
	} else if delay == firstRetry {
		wait.Kick(l.added) // RunRepairs must shorten its wait
	}
	return l.put(id, damagedChunk{lost: lost, cause: cause.Error(), delay: delay, retryAt: now.Add(delay)})
}

// retriesSoon reports whether a repair is due before the next regular review may come.
func (l *damageList) retriesSoon() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.chunks {
		if c.delay > 0 && c.delay < reviewInterval {
			return true
		}
	}
	return false
}

// put needs mu.
func (l *damageList) put(id objstore.ChunkID, c damagedChunk) bool {
	if _, listed := l.chunks[id]; !listed {
		if len(l.chunks) >= maxListed {
			return false
		}
		l.dirty = true
		wait.Kick(l.added)
	}
	l.chunks[id] = c
	return true
}

func (l *damageList) remove(id objstore.ChunkID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, listed := l.chunks[id]; listed {
		delete(l.chunks, id)
		l.dirty = true
	}
}

func (l *damageList) setUnlisted(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dirty = l.dirty || l.unlisted != n
	l.unlisted = n
}

func (l *damageList) snapshot() map[objstore.ChunkID]damagedChunk {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.chunks)
}

// save writes the list if it has changed.
func (l *damageList) save() error {
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	if !l.dirty {
		l.mu.Unlock()
		return nil
	}
	saved := savedDamage{Chunks: slices.Collect(maps.Keys(l.chunks)), Missing: slices.Collect(maps.Keys(l.missing)), Unlisted: l.unlisted}
	l.dirty = false
	l.mu.Unlock()
	err := save(l.file, saved)
	if err != nil {
		l.mu.Lock()
		l.dirty = true
		l.mu.Unlock()
	}
	return err
}

// among returns those of some chunks that are listed.
func (l *damageList) among(ids []objstore.ChunkID) []objstore.ChunkID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(ids), func(id objstore.ChunkID) bool { _, listed := l.chunks[id]; return !listed })
}
