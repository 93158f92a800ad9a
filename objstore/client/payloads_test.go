package client

import (
	"bytes"
	"context"
	"testing"

	"pillarbox/objstore"
)

// listOSD records the size of a block list. Any other call panics.
type listOSD struct {
	OSD
	received int
}

func (o *listOSD) PutBlocks(_ context.Context, _ objstore.ChunkID, list []byte) error {
	o.received = len(list)
	return nil
}

func compressingMap() *objstore.Map {
	return &objstore.Map{Format: objstore.FeatureBase64.Format(), Compression: objstore.Compression{Mode: objstore.CompressionOn}}
}

func TestReplicasReceiveCompressedBlocks(t *testing.T) {
	w, osd, data := &chunkWrite{}, &listOSD{}, bytes.Repeat([]byte("mail "), 30_000)
	if err := w.encode(compressingMap(), nil, data); err != nil {
		t.Fatal(err)
	}
	if err := w.send(t.Context(), osd, place{}); err != nil || osd.received > len(data)/10 {
		t.Errorf("%d of %d bytes were sent: %v", osd.received, len(data), err)
	}
}

func TestHighCountsRepeatNoChunkID(t *testing.T) {
	var c Client
	c.now.Store(&epoch{Map: compressingMap()})
	first, _ := c.NewChunkIn(1, 7, 0)
	c.chunks.Store(objstore.Base64Version)
	if later, err := c.NewChunkIn(1, 7, 0); err != nil || later == first || first.Version&objstore.Base64Version == 0 {
		t.Errorf("got %v and %v: %v", first, later, err)
	}
}
