package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pillarbox/objstore"
)

// faultyStore makes an OSD's requests to one peer, or its own writes, fail.
type faultyStore struct {
	*fakeOSD
	peer     int
	fetchErr error
	writeErr error
}

type failingPeer struct {
	Peer
	err error
}

func (p failingPeer) FetchChunk(context.Context, objstore.ChunkID) ([]byte, error) { return nil, p.err }

func (s *faultyStore) Peer(id int) (Peer, error) {
	p, err := s.fakeOSD.Peer(id)
	if id == s.peer && s.fetchErr != nil {
		p = failingPeer{p, s.fetchErr}
	}
	return p, err
}

func (s *faultyStore) Replace(id objstore.ChunkID, data []byte, _ int) error {
	return s.ReplaceBody(id, data)
}

func (s *faultyStore) ReplaceBody(id objstore.ChunkID, data []byte) error {
	if s.writeErr != nil {
		return s.writeErr
	}
	return s.fakeOSD.ReplaceBody(id, data)
}

// Each case starts with a chunk that is lost: one OSD too many has a damaged copy.
func TestLossNeedsEveryResponse(t *testing.T) {
	type scene struct {
		*faultyStore
		id       objstore.ChunkID
		peerData []byte
		outsider int
	}
	down := func(s scene, osd int) { s.changeMap(func(m *objstore.Map) { m.OSDs[osd].Up = false }) }
	cases := []struct {
		name    string
		prepare func(scene)
		want    error
	}{
		{"all respond", func(scene) {}, objstore.Corrupt},
		{"peer is down", func(s scene) { down(s, s.peer) }, objstore.Unavailable},
		{"outsider is down", func(s scene) { down(s, s.outsider) }, objstore.Unavailable},
		{"peer is unreachable", func(s scene) { s.osds[s.peer].unreachable = true }, objstore.Unavailable},
		{"peer is slow", func(s scene) { s.fetchErr = context.DeadlineExceeded }, objstore.Unavailable},
		{"peer's disk has failed", func(s scene) { s.fetchErr = fmt.Errorf("%w: %w", objstore.Unavailable, objstore.Corrupt) }, objstore.Unavailable},
		{"no file uses it", func(s scene) { s.unreferenced[s.id] = true }, objstore.Unavailable},
		{"outsider has a copy", func(s scene) { s.put(s.id, s.peerData, s.outsider) }, nil},
		{"local disk has failed", func(s scene) { s.osds[s.peer].damaged[s.id], s.writeErr = false, objstore.Corrupt }, objstore.Unavailable},
	}
	for _, kind := range []string{"replica", "small body", "shard"} {
		for _, tc := range cases {
			t.Run(kind+"/"+tc.name, func(t *testing.T) {
				c, data := newCluster(t, 4, nil), [][]byte{body, body, body}
				if kind == "shard" {
					c, data = newCluster(t, 5, &objstore.Coding{K: 2, M: 2}), encode(t)
				}
				id, acting, outsider := c.chunk(1)
				if kind == "small body" {
					id.Version = objstore.ResidentVersion | 1
				}
				for i, osd := range acting {
					c.put(id, data[i], osd)
					c.osds[osd].damaged[id] = i < 3
				}
				store := &faultyStore{fakeOSD: c.osds[acting[1]], peer: acting[2]}
				tc.prepare(scene{store, id, data[2], outsider})
				got, err := New(store, c.options(acting[1])).Repair(t.Context(), id)
				if !errors.Is(err, tc.want) || errors.Is(err, objstore.Corrupt) && errors.Is(err, objstore.Unavailable) {
					t.Errorf("got %v, want only %v", err, tc.want)
				}
				if found := tc.want == nil || store.writeErr != nil; found != slices.Equal(got, data[1]) {
					t.Errorf("the repair returned %d bytes; good data exists: %v", len(got), found)
				}
			})
		}
	}
}
