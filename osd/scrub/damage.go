package scrub

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pillarbox/objstore"
)

const (
	damageFile     = "damage.json"
	maxListed      = 10000
	reviewInterval = 5 * time.Second  // between checks for chunks that were deleted
	repairInterval = 10 * time.Minute // between attempts to repair one chunk
)

// Damage is the unrepaired damage that reads and scrubs have found.
type Damage struct {
	Chunks int
	Inodes []objstore.Ino // that own them, sorted; incomplete if there are very many
}

// Damage returns the known damage.
func (s *Scrubber) Damage() Damage {
	l := s.damage
	l.mu.Lock()
	defer l.mu.Unlock()
	d := Damage{Chunks: len(l.retryAt) + l.unlisted}
	for id := range l.retryAt {
		d.Inodes = append(d.Inodes, id.Ino)
	}
	slices.Sort(d.Inodes)
	d.Inodes = slices.Compact(d.Inodes)
	return d
}

// Report records that a read found a chunk damaged or missing. It does not block.
func (s *Scrubber) Report(id objstore.ChunkID) { s.damage.add(id, time.Time{}) }

// RunRepairs repairs reported chunks, forgets deleted ones and saves the damage
// list, until ctx ends.
func (s *Scrubber) RunRepairs(ctx context.Context) {
	tick := s.clock.NewTicker(reviewInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-tick.Chan():
		case <-s.damage.added:
		case <-ctx.Done():
		}
		// A restart must not forget damage, even if the repair below takes long.
		if err := errors.Join(s.damage.save(), s.review(ctx), s.damage.save()); err != nil {
			s.log.Warn("cannot update the list of damaged chunks", "err", err)
		}
	}
}

func (s *Scrubber) review(ctx context.Context) error {
	var first error
	for id, retryAt := range s.damage.snapshot() {
		switch now := s.clock.Now(); {
		case ctx.Err() != nil:
			return nil
		case s.store.Removed(id):
			s.damage.remove(id)
		case !now.Before(retryAt):
			s.damage.postpone(id, now.Add(repairInterval))
			if _, _, err := s.check(ctx, id); first == nil && ctx.Err() == nil {
				first = err
			}
		}
	}
	return first
}

// damageList holds the damaged chunks.
type damageList struct {
	file  string
	added chan struct{}

	saving sync.Mutex // before mu

	mu       sync.Mutex
	retryAt  map[objstore.ChunkID]time.Time // the next attempt to repair each
	unlisted int                            // found by the last scrub and not in retryAt
	dirty    bool
}

type savedDamage struct {
	Chunks   []objstore.ChunkID `json:"chunks"`
	Unlisted int                `json:"unlisted,omitempty"`
}

// loadDamage reads the list. Without one, the count of the last scrub stands in for it.
func loadDamage(dir string, scrubbed int, log *slog.Logger) *damageList {
	l := &damageList{file: filepath.Join(dir, damageFile), added: make(chan struct{}, 1), retryAt: map[objstore.ChunkID]time.Time{}}
	var saved savedDamage
	if err := load(l.file, &saved); err != nil {
		saved = savedDamage{Unlisted: scrubbed}
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("cannot read the list of damaged chunks; run 'pillarbox scrub'", "err", err)
			saved.Unlisted = max(scrubbed, 1) // the file is written only after damage
		}
	}
	l.unlisted = saved.Unlisted
	for _, id := range saved.Chunks {
		l.retryAt[id] = time.Time{}
	}
	return l
}

// add lists a chunk. It returns false if the list is full.
func (l *damageList) add(id objstore.ChunkID, retryAt time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, listed := l.retryAt[id]; listed || len(l.retryAt) >= maxListed {
		return listed
	}
	l.retryAt[id], l.dirty = retryAt, true
	select {
	case l.added <- struct{}{}:
	default:
	}
	return true
}

func (l *damageList) postpone(id objstore.ChunkID, retryAt time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, listed := l.retryAt[id]; listed {
		l.retryAt[id] = retryAt
	}
}

func (l *damageList) remove(id objstore.ChunkID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, listed := l.retryAt[id]; listed {
		delete(l.retryAt, id)
		l.dirty = true
	}
}

func (l *damageList) setUnlisted(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dirty = l.dirty || l.unlisted != n
	l.unlisted = n
}

func (l *damageList) snapshot() map[objstore.ChunkID]time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.retryAt)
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
	saved := savedDamage{Chunks: slices.Collect(maps.Keys(l.retryAt)), Unlisted: l.unlisted}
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
