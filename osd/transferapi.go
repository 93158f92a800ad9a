package osd

import (
	"context"

	"pillarbox/objstore"
)

// SnapshotPeers is an optional extension of Peers. With it, an OSD that catches up
// receives only what differs from its own replica. Without it, the OSD reads the
// whole group through PullGroup and still writes only what differs.
type SnapshotPeers interface {
	// OpenSnapshot opens a snapshot of a group on its leader. The context bounds
	// only this call. Unsupported: the leader offers only PullGroup.
	OpenSnapshot(ctx context.Context, from int, pg uint32) (Snapshot, error)
}

// Snapshot is the state of a placement group at one log entry, as a sorted list of
// items. The group's keys come first. One item follows for each small body: its key is
// 0xff and the volume.BodyKey, and its value is the body's length (4 bytes, big-endian).
//
// A Snapshot serves one call at a time.
type Snapshot interface {
	// Head returns the snapshot's position in the log.
	Head() GroupHead
	// Ranges returns the digests of some consecutive ranges of the items that follow
	// a key, or of the first items if after is empty.
	Ranges(ctx context.Context, after []byte) ([]ItemRange, error)
	// Items returns the items that follow after, up to and including last. An empty
	// last means no limit. More reports that the response holds only the first ones.
	Items(ctx context.Context, after, last []byte) (items []Item, more bool, err error)
	// Bodies returns the small bodies for a non-empty prefix of ids. A body is empty
	// if a later, committed log entry removed it.
	Bodies(ctx context.Context, ids []objstore.ChunkID) ([][]byte, error)
	// Close releases the snapshot.
	Close()
}

// Item is one element of a Snapshot.
type Item struct{ Key, Value []byte }

// ItemRange describes the items that follow the previous range.
type ItemRange struct {
	Last []byte // key of the last item; empty if the range reaches the end of the snapshot
	Sum  [32]byte
}
