package shipping

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// chunkWorkers is how many chunks a restore fetches at once.
const chunkWorkers = 8

var errNotShipped = fmt.Errorf("the chunk is in an OSD pool and was not shipped: %w", objstore.NotFound)

// chunkSink receives the chunks that a restore fetches.
type chunkSink func(context.Context, objstore.ChunkID, []byte) error

func discardChunk(context.Context, objstore.ChunkID, []byte) error { return nil }

// isLoss reports whether an error proves that a chunk cannot be restored.
func isLoss(err error) bool {
	return errors.Is(err, objstore.NotFound) || errors.Is(err, objstore.Corrupt)
}

// eachChunk calls fn concurrently, and reports the progress.
func (r *rebuild) eachChunk(ctx context.Context, ids []objstore.ChunkID, fn func(context.Context, objstore.ChunkID) error) error {
	var mu sync.Mutex
	done := int64(0)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(chunkWorkers)
	for _, id := range ids {
		g.Go(func() error {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			err := fn(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			done++
			r.opt.Progress(done, int64(len(ids)))
			return err
		})
	}
	return g.Wait()
}

// isCopied reports whether shipped data may have a copy of a chunk in an OSD pool.
func (s *snapshot) isCopied(id objstore.ChunkID) bool {
	return s.found != nil && s.found.Manifest.Copies != "" && !id.Resident() && s.about.Map.OutsideOf(id) == nil
}

// body returns a pooled chunk, from its copy if it has one.
func (s *snapshot) body(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
	if !s.isCopied(id) {
		return s.chunk(ctx, id)
	}
	data, err := s.found.Copy(ctx, id)
	switch {
	case errors.Is(err, objstore.NotFound):
		return nil, errNotShipped
	case errors.Is(err, objstore.Corrupt): // nothing of it is usable, so a backup may replace it
		return nil, fmt.Errorf("%w: %w", err, objstore.NotFound)
	}
	return data, err
}

// restoreShipped passes the copies of chunks to store, and looks for the others in their external pools.
func (r *rebuild) restoreShipped(ctx context.Context, s *snapshot, in *inventory, store chunkSink) error {
	if err := r.locateChunks(ctx, s, in); err != nil {
		return err
	}
	copied := slices.DeleteFunc(in.available(), func(id objstore.ChunkID) bool { return !s.isCopied(id) })
	return r.fetchChunks(ctx, s, in, copied, store)
}

// fetchChunks passes chunks to store, and notes those that are lost.
func (r *rebuild) fetchChunks(ctx context.Context, s *snapshot, in *inventory, ids []objstore.ChunkID, store chunkSink) error {
	return r.eachChunk(ctx, ids, func(ctx context.Context, id objstore.ChunkID) error {
		data, err := s.body(ctx, id)
		if err == nil {
			if err := store(ctx, id, in.padPack(id, data)); err != nil { // a damaged chunk can have readable parts
				return err
			}
			err = in.validate(id, data)
		}
		if !isLoss(err) {
			return err
		}
		in.lose(id, err)
		return nil
	})
}

// locateChunks notes the chunks that shipped data references and no external pool holds.
// A pool that cannot be asked is no reason to stop a rebuild.
func (r *rebuild) locateChunks(ctx context.Context, s *snapshot, in *inventory) error {
	unseen := map[*objstore.Pool]map[objstore.ChunkID]bool{}
	for id := range in.chunks {
		switch p := s.about.Map.OutsideOf(id); {
		case s.isCopied(id): // it is fetched
		case p == nil:
			in.lost[id] = errNotShipped
		case unseen[p] == nil:
			unseen[p] = map[objstore.ChunkID]bool{id: true}
		default:
			unseen[p][id] = true
		}
	}
	for p, ids := range unseen {
		err := r.searchPool(ctx, s, in, p, ids)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			r.opt.Log.Warn("cannot check the bodies in an external pool", "pool", p.Name, "err", err)
			maps.Copy(in.unchecked, ids)
		}
	}
	return nil
}

// searchPool removes each chunk from unseen that it finds, or finds to be lost.
func (r *rebuild) searchPool(ctx context.Context, s *snapshot, in *inventory, p *objstore.Pool, unseen map[objstore.ChunkID]bool) error {
	store, err := s.pools.get(ctx, p)
	if err != nil {
		return err
	}
	err = pool.Each(ctx, store, func(o pool.Object) error {
		if id, ok := pool.ParseName(o.Name); ok {
			delete(unseen, id)
		}
		return nil
	})
	if err != nil && !errors.Is(err, objstore.NotPermitted) {
		return err
	}
	// A listing can be stale or forbidden, so only a read proves that an object is missing.
	var mu sync.Mutex
	return r.eachChunk(ctx, slices.Collect(maps.Keys(unseen)), func(ctx context.Context, id objstore.ChunkID) error {
		if err := store.Get(ctx, pool.Name(id), 0, make([]byte, 1)); isLoss(err) {
			in.lose(id, fmt.Errorf("chunk %v in pool %q: %w", id, p.Name, err))
		} else if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		delete(unseen, id)
		return nil
	})
}

// countLost logs and counts the chunks that remain lost.
func (r *rebuild) countLost(in *inventory) {
	r.result.Lost = len(in.lost)
	for _, cause := range in.lost {
		if !errors.Is(cause, errNotShipped) { // there can be millions, and Findings names their files
			r.opt.Log.Warn("cannot restore a body", "err", cause)
		}
	}
}
