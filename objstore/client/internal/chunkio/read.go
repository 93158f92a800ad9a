package chunkio

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
)

// chunkRange is a part of a chunk, and the buffer that receives it.
type chunkRange struct {
	id  objstore.ChunkID
	pg  uint32 // the metadata group of the chunk's volume
	off uint32
	buf []byte
}

// readPooled repeats readRound until it is done or the time is over.
func (s *Store) readPooled(ctx context.Context, r chunkRange) error {
	ctx, cancel := s.cfg.WithTimeout(ctx)
	defer cancel()
	var backoff routing.Backoff
	for {
		v := s.cfg.Cluster.View()
		if err := s.checkAnyReachable(v); err != nil {
			return err
		}
		done, errs := s.readRound(ctx, v, r)
		if done {
			return errs.final
		}
		if ctx.Err() != nil || !backoff.Wait(ctx, v) {
			return routing.GaveUp(ctx, errs.all())
		}
	}
}

// readRound tries every OSD that may have the chunk. If it is done, it has either filled the
// buffer or set errs.final.
func (s *Store) readRound(ctx context.Context, v *routing.View, r chunkRange) (done bool, errs *readErrors) {
	errs = &readErrors{}
	pool := v.PoolOf(r.id)
	if pool == nil { // the map is outdated, or the pool was removed
		errs.add(fmt.Errorf("pool %d is not in epoch %d of the cluster map: %w", r.id.Pool(), v.Epoch, objstore.Unavailable))
		return false, errs
	}
	targets := targetsOf(v.Map, pool, r.id)
	someDown := slices.ContainsFunc(targets, func(t target) bool { return !v.IsUp(t.osd) })
	order, equal := s.readOrder(v, r.id, targets)
	parts := 1
	if pool.Coding == nil && equal > 0 && len(r.buf) >= largeRead {
		claimed := s.reads.claim(r.id, order[:equal], len(r.buf)/minReadPart)
		defer s.reads.release(claimed)
		parts = len(claimed)
	}
	err := s.readParts(ctx, pool, r, order, parts)
	if err == nil {
		return true, &readErrors{}
	}
	if errs.add(err); errs.final != nil {
		return true, errs
	}
	if len(errs.absent) == 0 && len(errs.corrupt) == 0 || ctx.Err() != nil {
		return false, errs
	}

	// The chunk may have been freed, or may not have moved to its new placement yet.
	inUse, err := s.cfg.Files.References(ctx, r.id)
	if err != nil {
		errs.add(err)
		return false, errs
	}
	if !inUse {
		errs.final = fmt.Errorf("the chunk was removed: %w", objstore.Stale)
		return true, errs
	}
	others, earlierDown := fallbackTargets(v, pool, r.id)
	if pool.Coding != nil { // only some shards may have moved
		order, _ = s.readOrder(v, r.id, targets)
		others = append(order, others...)
	}
	if err = s.readFrom(ctx, pool, r, others); err == nil {
		return true, &readErrors{}
	}
	errs.add(err)
	if len(errs.transient) == 0 && !someDown && !earlierDown && s.cfg.Cluster.View() == v {
		errs.final = fmt.Errorf("no OSD has a good copy: %w: %v", objstore.Corrupt, errs)
	}
	return errs.final != nil, errs
}

// readParts divides a read among the first n targets. Each part falls back to the other targets.
// The error is the *readErrors of one part.
func (s *Store) readParts(ctx context.Context, pool *objstore.Pool, r chunkRange, targets []target, n int) error {
	if n == 1 {
		return s.readFrom(ctx, pool, r, targets)
	}
	var parts errgroup.Group
	for i := range n {
		from, to := len(r.buf)*i/n, len(r.buf)*(i+1)/n
		part := chunkRange{r.id, r.pg, r.off + uint32(from), r.buf[from:to]}
		order := slices.Concat(targets[i:n], targets[:i], targets[n:])
		parts.Go(func() error { return s.readFrom(ctx, pool, part, order) })
	}
	return parts.Wait()
}

// readFrom tries the targets in their order. The error is a *readErrors.
func (s *Store) readFrom(ctx context.Context, pool *objstore.Pool, r chunkRange, targets []target) error {
	if pool.Coding != nil {
		return s.readCoded(ctx, pool, r, targets)
	}
	if len(targets) == 0 {
		return &readErrors{}
	}
	// The first replica nearly always wins, so it reads into the caller's buffer.
	firstErr := make(chan error, 1)
	sources := []source{{targets[0].osd, func(ctx context.Context) (piece, error) {
		err := s.fetch(ctx, targets[0].osd, r, r.off, r.buf)
		firstErr <- err
		return piece{}, err
	}}}
	for _, t := range targets[1:] {
		sources = append(sources, source{t.osd, func(ctx context.Context) (piece, error) {
			b := s.buffers.get(len(r.buf))
			if err := s.fetch(ctx, t.osd, r, r.off, b); err != nil {
				return piece{}, err
			}
			return piece{data: b}, nil
		}})
	}
	got, err := s.gather(ctx, 1, len(r.buf), sources)
	if <-firstErr == nil { // gather has cancelled it, so the wait is short
		return nil
	}
	if err != nil {
		return err
	}
	copy(r.buf, got[0].data)
	s.buffers.put(got[0].data)
	return nil
}

// fetch reads from one OSD's replica or shard, and records the outcome for later reads.
func (s *Store) fetch(ctx context.Context, osd int, r chunkRange, off uint32, b []byte) error {
	began := time.Now()
	err := s.transfer(ctx, osd, func(ctx context.Context, o OSD) error { return o.ReadChunk(ctx, r.pg, r.id, off, b) })
	switch {
	case err == nil:
		s.reads.recordLatency(len(b), time.Since(began))
	case ctx.Err() != nil: // another source was faster
	case errors.Is(err, objstore.Corrupt) || objstore.Gone(err):
		s.reads.markBad(r.id, osd)
	default:
		s.osds.avoid(osd)
	}
	return err
}
