package chunkio

import (
	"context"
	"fmt"
	"slices"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

// maxGap is how many unwanted bytes of a shard are worth reading to save a request.
const maxGap = 16 << 10

// codedLayout describes a chunk in an erasure-coded pool.
type codedLayout struct {
	length int        // of the coded bytes
	plain  int        // the chunk's length if it is compressed, else 0
	blocks *ec.Blocks // nil until the table of a compressed chunk has been read
}

// codedRead is one read from an erasure-coded pool.
type codedRead struct {
	store   *Store
	code    *ec.Code
	r       chunkRange
	targets []target

	// readRange sets these.
	layout codedLayout
	parts  []ec.Part
}

// readCoded reads a range from the data shards that hold it. If one of them fails or is slow,
// it decodes the range from any K shards. The error is a *readErrors.
func (s *Store) readCoded(ctx context.Context, pool *objstore.Pool, r chunkRange, targets []target) error {
	code, err := s.codes.Of(pool)
	if err != nil {
		return &readErrors{final: err}
	}
	if len(targets) == 0 {
		return &readErrors{}
	}
	cr := &codedRead{store: s, code: code, r: r, targets: targets}
	l, err := cr.loadLayout(ctx)
	if err != nil {
		return err
	}
	if l.plain > 0 {
		return cr.readCompressed(ctx, l)
	}
	return cr.readRange(ctx, l, int(r.off), r.buf)
}

// loadLayout returns the cached layout, or reads it from the header of any shard.
func (cr *codedRead) loadLayout(ctx context.Context) (codedLayout, error) {
	if l, ok := cr.store.reads.layout(cr.r.id); ok {
		return l, nil
	}
	var sources []source
	for _, t := range cr.targets {
		sources = append(sources, source{t.osd, func(ctx context.Context) (piece, error) {
			b := make([]byte, ec.HeaderSize)
			if err := cr.store.fetch(ctx, t.osd, cr.r, 0, b); err != nil {
				return piece{}, err
			}
			_, err := cr.checkHeader(t, b)
			return piece{data: b}, err
		}})
	}
	got, err := cr.store.gather(ctx, 1, ec.HeaderSize, sources)
	if err != nil {
		return codedLayout{}, err
	}
	h, err := ec.ParseHeader(got[0].data)
	if err != nil {
		return codedLayout{}, &readErrors{corrupt: []error{err}}
	}
	l := codedLayout{length: h.Length, plain: h.Plain}
	cr.store.reads.setLayout(cr.r.id, l)
	return l, nil
}

// checkHeader parses a shard's header. It fails with Corrupt if the header does not match the chunk.
func (cr *codedRead) checkHeader(t target, b []byte) (ec.Header, error) {
	h, err := ec.ParseHeader(b)
	if err == nil && (h.K != cr.code.K || h.M != cr.code.M || cr.parts != nil && (h.Length != cr.layout.length || h.Plain != cr.layout.plain)) {
		err = fmt.Errorf("a shard of %d+%d of a chunk of %d bytes: %w", h.K, h.M, h.Length, objstore.Corrupt)
	}
	if err != nil {
		cr.store.reads.markBad(cr.r.id, t.osd)
		return h, fmt.Errorf("osd.%d: %w", t.osd, err)
	}
	return h, nil
}

// readRange fills p with the coded bytes at off.
func (cr *codedRead) readRange(ctx context.Context, l codedLayout, off int, p []byte) error {
	parts, err := cr.code.Parts(l.length, off, len(p))
	if err != nil {
		return &readErrors{final: err}
	}
	// A copy, because the slower requests of an earlier range may still use cr.
	r := chunkRange{cr.r.id, cr.r.pg, uint32(off), p}
	cr = &codedRead{store: cr.store, code: cr.code, r: r, targets: cr.targets, layout: l, parts: parts}
	decode := source{severalOSDs, cr.decode}
	sources := []source{decode}
	if cr.dataShardsHealthy() {
		sources = []source{{severalOSDs, cr.readDataShards}, decode}
	}
	got, err := cr.store.gather(ctx, 1, len(p), sources)
	if err != nil {
		return err
	}
	copy(p, got[0].data)
	cr.store.buffers.put(got[0].data)
	return nil
}

// targetOf returns the target on which the map places a shard.
func (cr *codedRead) targetOf(shard int) (target, bool) {
	i := slices.IndexFunc(cr.targets, func(t target) bool { return t.shard == shard })
	if i < 0 {
		return target{}, false
	}
	return cr.targets[i], true
}

// dataShardsHealthy reports whether each data shard of the range has a target without recent failures.
func (cr *codedRead) dataShardsHealthy() bool {
	return !slices.ContainsFunc(cr.parts, func(part ec.Part) bool {
		t, ok := cr.targetOf(part.Shard)
		return !ok || cr.store.reads.isBad(cr.r.id, t.osd) || cr.store.avoids(t.osd)
	})
}

// readDataShards reads the range without decoding. It reports no causes, because decode
// sends its own requests to the same OSDs.
func (cr *codedRead) readDataShards(ctx context.Context) (piece, error) {
	b := cr.store.buffers.get(len(cr.r.buf))
	done := make(chan error, len(cr.parts))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, part := range cr.parts {
		t, _ := cr.targetOf(part.Shard)
		go func() {
			got, err := cr.readShard(ctx, t, part.From, part.To)
			if err == nil && got.shard != part.Shard {
				err = fmt.Errorf("osd.%d has shard %d, not %d", t.osd, got.shard, part.Shard)
			}
			if err == nil {
				copy(b[part.At:], got.data)
			}
			done <- err
		}()
	}
	failed := false
	for range cr.parts { // wait for all, because they write to b
		if err := <-done; err != nil {
			failed = true
			cancel()
		}
	}
	if failed {
		return piece{}, &readErrors{}
	}
	return piece{data: b}, nil
}

// readShard reads the bytes [from, to) of whichever shard an OSD has.
func (cr *codedRead) readShard(ctx context.Context, t target, from, to int) (piece, error) {
	if from <= maxGap {
		b := make([]byte, ec.HeaderSize+to)
		if err := cr.store.fetch(ctx, t.osd, cr.r, 0, b); err != nil {
			return piece{}, err
		}
		h, err := cr.checkHeader(t, b)
		if err == nil && len(b) == ec.HeaderSize+cr.code.ShardSize(cr.layout.length) {
			if _, err = ec.Verify(b); err != nil {
				cr.store.reads.markBad(cr.r.id, t.osd)
				err = fmt.Errorf("osd.%d: %w", t.osd, err)
			}
		}
		return piece{h.Index, b[ec.HeaderSize+from:]}, err
	}
	header, b := make([]byte, ec.HeaderSize), make([]byte, to-from)
	headerDone := make(chan error, 1)
	go func() { headerDone <- cr.store.fetch(ctx, t.osd, cr.r, 0, header) }()
	err := cr.store.fetch(ctx, t.osd, cr.r, uint32(ec.HeaderSize+from), b)
	if headerErr := <-headerDone; err == nil {
		err = headerErr
	}
	if err != nil {
		return piece{}, err
	}
	h, err := cr.checkHeader(t, header)
	return piece{h.Index, b}, err
}

// decode reads the range from any K shards.
func (cr *codedRead) decode(ctx context.Context) (piece, error) {
	rare.Hit(rare.ShardsDecoded)
	b, parts := cr.store.buffers.get(len(cr.r.buf)), cr.parts
	// For a short range across two shards, a single request would cover the whole shard.
	if len(parts) == 2 && parts[1].To+maxGap < parts[0].From {
		if err := cr.decodeParts(ctx, parts[:1], b); err != nil {
			return piece{}, err
		}
		parts = parts[1:]
	}
	return piece{data: b}, cr.decodeParts(ctx, parts, b)
}

// decodeParts reads the offsets that the parts cover from any K shards, and copies the parts to b.
func (cr *codedRead) decodeParts(ctx context.Context, parts []ec.Part, b []byte) error {
	from, to := parts[0].From, parts[0].To
	for _, part := range parts {
		from, to = min(from, part.From), max(to, part.To)
	}
	var sources []source
	for _, t := range cr.targets {
		sources = append(sources, source{t.osd, func(ctx context.Context) (piece, error) { return cr.readShard(ctx, t, from, to) }})
	}
	got, err := cr.store.gather(ctx, cr.code.K, to-from, sources)
	if err != nil {
		return err
	}
	shards := make([][]byte, cr.code.K+cr.code.M)
	for _, p := range got {
		shards[p.shard] = p.data
	}
	if err := cr.code.Fill(shards); err != nil {
		return err
	}
	for _, part := range parts {
		copy(b[part.At:], shards[part.Shard][part.From-from:part.To-from])
	}
	return nil
}
