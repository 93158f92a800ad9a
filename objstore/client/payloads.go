package client

import (
	"bytes"
	"context"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/objstore/compress"
)

// encode prepares the payloads. They share no memory with data, because late replicas
// need them after PutChunk has returned.
func (w *chunkWrite) encode(m *objstore.Map, pool *objstore.Pool, data []byte) error {
	switch {
	case w.coded:
		code, err := w.c.codes.Of(pool)
		if err != nil {
			return err
		}
		w.payloads, err = code.EncodeWith(shardCodec(m, w.id), data)
		return err
	case m.Compression.Mode == objstore.CompressionOn && !w.id.Sealed() && len(data) > 0 && len(data) <= objstore.ChunkSize:
		w.payloads, w.listed = [][]byte{blocklist.Encode(compress.For(m), data)}, true
	default:
		w.payloads = [][]byte{bytes.Clone(data)}
	}
	return nil
}

// shardCodec lets the ID decide, so that a repeated put yields the same shards.
func shardCodec(m *objstore.Map, id objstore.ChunkID) compress.Codec {
	switch {
	case !id.CompressionOn() || id.Sealed():
		return compress.None
	case id.Version&objstore.Base64Version != 0:
		return compress.For(m) // in an ID from an older release, the bit is part of the count
	}
	return compress.Zstd
}

// send stores the payload of a place on its OSD.
func (w *chunkWrite) send(ctx context.Context, osd OSD, p place) error {
	if w.listed {
		return blocklist.Put(ctx, osd, w.id, w.payloads[p.payload])
	}
	return osd.PutChunk(ctx, w.id, w.payloads[p.payload])
}
