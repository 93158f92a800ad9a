package osd

import (
	"context"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// apidiff does not look into a type that has become an alias of a type in an internal
// package. These declarations compile only while such types keep their released fields
// and methods. List a new field here too; an interface must not gain methods.
var (
	_ = Changed(struct {
		Delta volume.Delta
		Last  Entry
		More  bool
	}{})
	_ = CheckOptions(struct {
		Deep   bool
		Repair bool
		Step   func(done, total int)
	}{})
	_ = CheckProblem(struct {
		Volume   objstore.VolumeID
		Kind     string
		Ino      objstore.Ino
		Name     string
		Detail   string
		Repaired bool
	}{})
	_ = CheckReport(struct {
		Volumes, Inodes, Chunks int
		Bytes                   uint64
		Leftovers               int
		Outside                 int
		Kept                    int
		Problems                []CheckProblem
		Paths                   map[objstore.Ino][]string
		Quarantine              string
	}{})
	_ = DatabaseError(struct {
		File   string
		Offset int64
		Why    string
	}{})
	_ = Digest(struct {
		Sum  [32]byte
		Last []byte
		Keys []KeySum
	}{})
	_ = Entry(struct{ Index, Term uint64 }{})
	_ = GroupHead(struct {
		Index, Term  uint64
		Members      *raftpb.ConfState
		MembersIndex uint64
		Stride       uint32
	}{})
	_ = GroupPiece(struct {
		Head  *GroupHead
		Key   []byte
		Value []byte
	}{})
	_ = Item(struct{ Key, Value []byte }{})
	_ = ItemRange(struct {
		Last []byte
		Sum  [32]byte
	}{})
	_ = KeySum(struct {
		Key []byte
		Sum uint64
	}{})
	_ = PoolUse(struct{ Chunks, Bytes int64 }{})
	_ = RaftMessage(struct {
		PG  uint32
		Msg *raftpb.Message
	}{})
	_ = Stretch(struct {
		Index uint64
		After []byte
		List  bool
	}{})

	_ fmt.Stringer = CheckProblem{}
	_ interface {
		error
		Unwrap() error
	} = (*DatabaseError)(nil)
)

type releasedSnapshot interface {
	Head() GroupHead
	Ranges(ctx context.Context, after []byte) ([]ItemRange, error)
	Items(ctx context.Context, after, last []byte) (items []Item, more bool, err error)
	Bodies(ctx context.Context, ids []objstore.ChunkID) ([][]byte, error)
	Close()
}

var (
	_ Snapshot         = releasedSnapshot(nil)
	_ releasedSnapshot = Snapshot(nil)
)

type releasedSnapshotPeers interface {
	OpenSnapshot(ctx context.Context, from int, pg uint32) (Snapshot, error)
}

var (
	_ SnapshotPeers         = releasedSnapshotPeers(nil)
	_ releasedSnapshotPeers = SnapshotPeers(nil)
)
