// Package scrub finds damage on one OSD while good replicas still exist, repairs
// it, and remembers the damage that it could not repair.
//
// A Scrubber owns its schedule, its results and the files that hold them. It
// reaches the OSD only through Store, and holds no lock of its own except the
// one that serializes scrubs while it calls the Store.
package scrub

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"pillarbox/objstore"
)

const (
	interval      = 7 * 24 * time.Hour
	firstWithin   = 24 * time.Hour // of the first start
	retryInterval = time.Hour
	scheduledRate = 16 << 20 // bytes per second
	resultFile    = "scrub.json"
)

// Store is the part of an OSD that a Scrubber uses.
type Store interface {
	// EachChunk calls fn with batches of all chunks on the OSD.
	EachChunk(ctx context.Context, fn func([]objstore.ChunkID) error) error
	// Verify reads a chunk and returns its size. It fails with NotFound or Corrupt.
	Verify(ctx context.Context, id objstore.ChunkID) (int, error)
	// Repair replaces a damaged chunk with good data from other OSDs and returns its size.
	Repair(ctx context.Context, id objstore.ChunkID) (int, error)
	// Removed reports whether the OSD neither has the chunk nor should have it.
	Removed(id objstore.ChunkID) bool
	// LedGroups lists the placement groups that the OSD leads.
	LedGroups() []uint32
	// CompareReplicas compares the metadata replicas of a group, reading at most
	// rate bytes per second, and replaces those that differ. It calls report when
	// the comparison ends and again after a replacement. Complete means that every
	// replica took part; d is nil if they match.
	CompareReplicas(ctx context.Context, pg uint32, rate int, report func(complete bool, d *Inconsistency)) error
	// Paused reports whether scheduled scrubs are turned off.
	Paused() bool
}

// Result is the outcome of one scrub.
type Result struct {
	Ended  time.Time `json:"ended"`
	Chunks int       `json:"chunks"` // read
	Healed int       `json:"healed"` // damaged and repaired
	Bad    int       `json:"bad"`    // damaged, with no good copy on another OSD

	Groups   int             `json:"groups,omitempty"` // placement groups whose replicas were all compared
	Replicas []Inconsistency `json:"replicas,omitempty"`
}

// Inconsistency describes a placement group whose replicas differ.
type Inconsistency struct {
	PG       uint32 `json:"pg"`
	What     string `json:"what"`
	Replaced bool   `json:"replaced,omitempty"` // the wrong replicas were replaced
}

func (d Inconsistency) String() string { return fmt.Sprintf("placement group %d: %s", d.PG, d.What) }

// unrepaired lists the groups whose replicas still differ.
func (r Result) unrepaired() []uint32 {
	var pgs []uint32
	for _, d := range r.Replicas {
		if !d.Replaced {
			pgs = append(pgs, d.PG)
		}
	}
	return pgs
}

// Scrubber scrubs one OSD. Its methods are safe for concurrent use.
type Scrubber struct {
	store  Store
	clock  clockwork.Clock
	log    *slog.Logger
	file   string
	damage *damageList

	running sync.Mutex // held during a scrub; before mu

	mu   sync.Mutex // a leaf
	last Result
}

// New loads the results that earlier runs saved in dir.
func New(store Store, dir string, clock clockwork.Clock, log *slog.Logger) *Scrubber {
	s := &Scrubber{store: store, clock: clock, log: log, file: filepath.Join(dir, resultFile)}
	err := load(s.file, &s.last)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the last scrub result; scrubbing now", "err", err)
		s.last = Result{Ended: clock.Now().Add(-interval)}
	}
	s.damage = loadDamage(dir, s.last.Bad, log)
	return s
}

// Last returns the result of the last scrub, with the replica differences found since.
func (s *Scrubber) Last() Result {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// RunSchedule scrubs once a week until ctx ends. A scrub that a restart
// interrupted starts over. Groups whose replicas differ are compared hourly,
// because the replica that decides the majority may have returned.
func (s *Scrubber) RunSchedule(ctx context.Context) {
	wait := rand.N(firstWithin)
	if !s.Last().Ended.IsZero() {
		wait = s.untilDue()
	}
	for s.sleep(ctx, wait) == nil {
		wait = retryInterval
		if s.store.Paused() {
			continue
		}
		if err := s.runDue(ctx); err == nil {
			wait = s.untilDue()
		} else if ctx.Err() == nil {
			s.log.Warn("scrub failed; retrying in an hour", "err", err)
		}
	}
}

func (s *Scrubber) untilDue() time.Duration {
	last := s.Last()
	wait := max(0, s.clock.Until(last.Ended.Add(interval)))
	if len(last.unrepaired()) > 0 {
		wait = min(wait, retryInterval)
	}
	return wait
}

func (s *Scrubber) runDue(ctx context.Context) error {
	s.running.Lock()
	defer s.running.Unlock()
	last := s.Last()
	if s.clock.Since(last.Ended) < interval {
		return s.compare(ctx, last.unrepaired(), scheduledRate)
	}
	_, err := s.scrub(ctx, scheduledRate)
	return err
}

// Scrub compares the replicas of the groups that the OSD leads and verifies
// every chunk, at full speed.
func (s *Scrubber) Scrub(ctx context.Context) (Result, error) {
	s.running.Lock()
	defer s.running.Unlock()
	return s.scrub(ctx, 0)
}

// scrub reads at most rate bytes per second; 0 means no limit.
func (s *Scrubber) scrub(ctx context.Context, rate int) (Result, error) {
	led := s.store.LedGroups()
	s.mu.Lock()
	s.last.Groups = 0
	// The leaders of other groups report their own differences.
	s.last.Replicas = slices.DeleteFunc(slices.Clone(s.last.Replicas), func(d Inconsistency) bool {
		return d.Replaced || !slices.Contains(led, d.PG)
	})
	s.mu.Unlock()

	var r Result
	if err := s.compare(ctx, led, rate); err != nil {
		return r, err
	}
	if err := s.verifyChunks(ctx, rate, &r); err != nil {
		return r, err
	}
	r.Ended = s.clock.Now().Round(time.Second)
	s.mu.Lock()
	r.Groups, r.Replicas = s.last.Groups, s.last.Replicas
	s.last = r
	s.mu.Unlock()
	return r, errors.Join(s.damage.save(), save(s.file, r))
}

func (s *Scrubber) compare(ctx context.Context, pgs []uint32, rate int) error {
	for _, pg := range pgs {
		err := s.store.CompareReplicas(ctx, pg, rate, func(complete bool, d *Inconsistency) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.last.Replicas = slices.DeleteFunc(slices.Clone(s.last.Replicas), func(d Inconsistency) bool { return d.PG == pg })
			if d != nil {
				s.last.Replicas = append(s.last.Replicas, *d)
			}
			if complete {
				s.last.Groups++
			}
		})
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil && !errors.Is(err, objstore.Elsewhere) {
			s.log.Warn("replicas not compared", "pg", pg, "err", err)
		}
	}
	return nil
}

func (s *Scrubber) verifyChunks(ctx context.Context, rate int, r *Result) error {
	unlisted := 0
	err := s.store.EachChunk(ctx, func(ids []objstore.ChunkID) error {
		for _, id := range ids {
			state, size, err := s.check(ctx, id)
			if err != nil {
				return err
			}
			switch state {
			case removed:
				continue
			case repaired:
				r.Healed++
			case damaged:
				r.Bad++
				if !s.damage.add(id, s.clock.Now().Add(repairInterval)) {
					unlisted++
				}
			}
			r.Chunks++
			if rate > 0 {
				if err := s.sleep(ctx, time.Duration(size)*time.Second/time.Duration(rate)); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err == nil {
		s.damage.setUnlisted(unlisted)
	}
	return err
}

type chunkState int

const (
	intact chunkState = iota
	removed
	repaired
	damaged
)

// check verifies a chunk and repairs it if necessary. A chunk that is not
// damaged afterwards leaves the damage list.
func (s *Scrubber) check(ctx context.Context, id objstore.ChunkID) (state chunkState, size int, err error) {
	size, err = s.store.Verify(ctx, id)
	if errors.Is(err, objstore.Corrupt) {
		state = repaired
		size, err = s.store.Repair(ctx, id)
	} else if err != nil && !errors.Is(err, objstore.NotFound) {
		return state, 0, err
	}
	switch {
	case ctx.Err() != nil:
		return state, 0, context.Cause(ctx)
	case err == nil:
	case s.store.Removed(id): // space that is freed during a read looks damaged
		state = removed
	default:
		s.log.Error("scrub: damaged chunk", "chunk", id.String(), "err", err)
		return damaged, 0, nil
	}
	s.damage.remove(id)
	return state, size, nil
}

func (s *Scrubber) sleep(ctx context.Context, d time.Duration) error {
	t := s.clock.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.Chan():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
