package chunkio

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pillarbox/objstore"
)

// source is one way to read a piece.
type source struct {
	osd  int // or severalOSDs
	read func(context.Context) (piece, error)
}

const severalOSDs = -1

// piece is the data from one source. Its shard is 0 unless it is a part of a single shard.
type piece struct {
	shard int
	data  []byte
}

// gather reads until it has want pieces of different shards, each of about size bytes. It starts
// that many sources, and one more after each failure or hedge delay. The error is a *readErrors.
func (s *Store) gather(ctx context.Context, want, size int, sources []source) ([]piece, error) {
	type result struct {
		source int
		piece
		err error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, len(sources))
	started, ended := 0, make([]bool, len(sources))
	startNext := func() {
		if i := started; i < len(sources) {
			started++
			go func() {
				p, err := sources[i].read(ctx)
				results <- result{i, p, err}
			}()
		}
	}
	for range want {
		startNext()
	}
	delay := s.reads.hedgeDelay(size, s.cfg.Hedge)
	hedge := time.NewTimer(delay)
	defer hedge.Stop()
	hedged := false
	var got []piece
	var errs readErrors
	for inFlight := started; inFlight > 0; {
		select {
		case r := <-results:
			inFlight--
			ended[r.source] = true
			switch {
			case r.err != nil:
				errs.add(r.err)
			case !slices.ContainsFunc(got, func(p piece) bool { return p.shard == r.shard }):
				got = append(got, r.piece)
			}
			if len(got) == want {
				for i := range r.source { // these started earlier
					if !ended[i] && hedged && sources[i].osd != severalOSDs {
						s.osds.avoid(sources[i].osd)
					}
				}
				return got, nil
			}
			if len(got)+inFlight < want && started < len(sources) {
				inFlight++
				startNext()
			}
		case <-hedge.C:
			hedged = true
			if started < len(sources) {
				inFlight++
				startNext()
				hedge.Reset(delay)
			}
		case <-ctx.Done():
			errs.transient = append(errs.transient, fmt.Errorf("%w: %w", objstore.Unavailable, context.Cause(ctx)))
			return nil, &errs
		}
	}
	return nil, &errs
}
