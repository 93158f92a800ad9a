package client_test

import (
	"errors"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
)

// A conflict on one OSD fails the put, although the others would reach MinSize.
func TestChunkConflictIsFinal(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, replicated(3, 2))
		cl := c.client(client.Options{})
		refusing := c.acting(chunk(1))[2]
		refusing.set(only("PutChunk", fails(objstore.ErrChunkConflict)))
		if err := cl.PutChunk(t.Context(), chunk(1), content(100)); !errors.Is(err, objstore.ErrChunkConflict) {
			t.Errorf("put: %v", err)
		}
		if n := refusing.count("PutChunk"); n != 1 {
			t.Errorf("%d attempts", n)
		}
	})
}
