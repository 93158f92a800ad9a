package ship

import (
	"context"
	"sync"
)

const (
	// maxAhead is how many log objects are requested at once. Most are small.
	maxAhead   = 64
	aheadBytes = transfers * PartSize
)

// runReader reads the objects of a run in batches, which grow while the objects are small.
type runReader struct {
	f     *Found
	run   Run
	first uint64 // of batch
	batch []runObject
}

type runObject struct {
	content []byte
	salt    Salt
	err     error
}

// get returns an error only from a request that began during the call, because an open run grows.
func (r *runReader) get(ctx context.Context, seq uint64) ([]byte, Salt, error) {
	if i := seq - r.first; i >= uint64(len(r.batch)) || r.batch[i].err != nil {
		r.fill(ctx, seq)
	}
	o := r.batch[seq-r.first]
	return o.content, o.salt, o.err
}

func (r *runReader) fill(ctx context.Context, first uint64) {
	n := min(max(2*len(r.batch), 1), maxAhead)
	for _, o := range r.batch {
		if n = min(n, 1+aheadBytes/(1+len(o.content))); o.err != nil {
			n = 1
		}
	}
	r.first, r.batch = first, make([]runObject, min(uint64(n), r.run.Last-first+1))
	var requests sync.WaitGroup
	for i := range r.batch {
		requests.Go(func() {
			o := &r.batch[i]
			o.content, o.salt, o.err = r.f.sealer.get(ctx, r.f.store, runName(r.run.Epoch, r.run.Number, first+uint64(i)))
		})
	}
	requests.Wait()
}
