package osd

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Map is the cluster map the OSD goes by.
func (o *OSD) Map() *objstore.Map {
	return o.eng.Map()
}

// PoolUse is what the OSD holds of each data pool that it holds anything of.
func (o *OSD) PoolUse() map[int]PoolUse {
	return o.eng.PoolUse()
}

// PoolSpace returns the space of each pool by its ID, as of the last flush. Logical
// sizes are 0 until counted is true.
func (o *OSD) PoolSpace() (pools map[int]objstore.PoolSpace, counted bool) {
	return o.eng.PoolSpace()
}

// Restore puts keys and bodies that were shipped into a store that nobody uses
// yet, durably when it is closed.
func (o *OSD) Restore(d volume.Delta) error {
	return o.eng.Restore(d)
}

// AwaitDamage returns the damage that the open database meets, or nil when ctx ends.
func (o *OSD) AwaitDamage(ctx context.Context) error {
	return o.eng.AwaitDamage(ctx)
}

// Groups is the number of placement groups.
func (o *OSD) Groups() int {
	return o.replicas.Groups()
}

// View runs fn on a group's state, which does not change meanwhile. fn must not
// keep the view. Only a leader, or a read-only OSD, has a state worth asking;
// unlike what clients read, it may know changes that are not committed.
func (o *OSD) View(pg uint32, fn func(volume.View) error) error {
	return o.replicas.View(pg, fn)
}

// Step takes in raft's messages from another OSD. Those of a group that this
// one has no replica of make it a new member, if its leader says so.
func (o *OSD) Step(ctx context.Context, from int, ms []RaftMessage) error {
	return o.replicas.Step(ctx, from, ms)
}

// PeerLost says that another OSD's process is gone: its connections broke and
// it takes no new ones.
func (o *OSD) PeerLost(id int) {
	o.replicas.PeerLost(id)
}

// Members tells a group's members, voters and learners, and its term. Only its
// leader does, after making sure that it still is.
func (o *OSD) Members(ctx context.Context, pg uint32) (term uint64, osds []int, err error) {
	return o.replicas.Members(ctx, pg)
}

// Advance implements Peer.
func (o *OSD) Advance(ctx context.Context, pg uint32) error {
	return o.replicas.Advance(ctx, pg)
}

// Changes reads what a group committed behind an entry: all that was when it was asked,
// unless there is More. Stale: the leader's log does not lead on from there.
func (o *OSD) Changes(ctx context.Context, pg uint32, after Entry) (c Changed, err error) {
	return o.replicas.Changes(ctx, pg, after)
}

// OpenSnapshot opens a snapshot of a group that this OSD leads. The snapshot includes
// every entry that a member has acknowledged, because the caller may have lost its log.
// A new leader serves snapshots before it serves clients: it may need the caller's vote.
func (o *OSD) OpenSnapshot(ctx context.Context, pg uint32) (Snapshot, error) {
	return o.transfers.OpenSnapshot(ctx, pg)
}

// PullGroup sends a whole snapshot of a group that this OSD leads; see OpenSnapshot.
// It omits the bodies that a later log entry has removed.
func (o *OSD) PullGroup(ctx context.Context, pg uint32, send func(GroupPiece) error) error {
	return o.transfers.PullGroup(ctx, pg, send)
}

// OpenState is OpenSnapshot for a follower: the snapshot has only the keys of volumes,
// and every change to them that was committed before the call.
// The leader retains the log after it until the follower has read that with Changes.
// Ctx says how often the group has split; see objstore.WithSplits.
func (o *OSD) OpenState(ctx context.Context, pg uint32) (Snapshot, error) {
	return o.transfers.OpenState(ctx, pg)
}

// State sends the whole snapshot of OpenState, as PullGroup does.
func (o *OSD) State(ctx context.Context, pg uint32, send func(GroupPiece) error) error {
	return o.transfers.State(ctx, pg, send)
}

// Followed is the entry up to which this store has followed a group; zero: none.
func (o *OSD) Followed(pg uint32) (e Entry, err error) {
	return o.transfers.Followed(pg)
}

// Follow logs what a group did up to an entry; zero: there is more to come before the
// state is one.
func (o *OSD) Follow(pg uint32, d volume.Delta, last Entry) error {
	return o.transfers.Follow(pg, d, last)
}

// FollowState makes a group's state what pull sends, as State does, and logs what was
// different. Ctx says how often the source group has split; see objstore.WithSplits.
func (o *OSD) FollowState(ctx context.Context, pg uint32, pull func(take func(GroupPiece) error) error) error {
	return o.transfers.FollowState(ctx, pg, pull)
}

// FollowSnapshot makes the copy of a group equal to a snapshot from OpenState. It reads
// only the ranges that differ, so a call that follows a failed one continues its work.
// If the snapshot is a VolumeComparer, it does not visit the volumes that are equal.
// Ctx says how often the source group has split; see objstore.WithSplits.
//
// Complete is false if the snapshot lacked bodies that later entries removed. The copy
// is then consistent only after it has followed those entries.
func (o *OSD) FollowSnapshot(ctx context.Context, pg uint32, snap Snapshot) (complete bool, err error) {
	return o.transfers.FollowSnapshot(ctx, pg, snap)
}

// ReadLog reads what was logged durably from one position to another, as many
// deltas as have about room bytes, and returns where to go on. NotFound: the log is
// not kept so far back.
func (o *OSD) ReadLog(from, upTo uint64, room int) (deltas []volume.Delta, next uint64, err error) {
	return o.transfers.ReadLog(from, upTo, room)
}

// Picture calls begin with a position of the log, which is kept from there on if
// begin says so with KeepLog, then fn with every key of the state, as of that
// position or somewhat later, and with every body. What goes meanwhile may be left
// out; the log says so.
func (o *OSD) Picture(ctx context.Context, begin func(from uint64) error, fn func(volume.Write) error) error {
	return o.transfers.Picture(ctx, begin, fn)
}

// ReadVolumes is Picture for a reader that chooses the volumes to read. The OSD must
// hold all placement groups. The catalog is valid until fn returns.
func (o *OSD) ReadVolumes(ctx context.Context, begin func(from uint64) error, fn func(volume.Catalog) error) error {
	return o.transfers.ReadVolumes(ctx, begin, fn)
}

// Digest implements Peer. A replica is all that the group's log made: every key of the
// group's, and which resident chunks are there. What the OSD keeps for itself is not:
// where chunks lie, and how far the log is in the database. Nor are the bytes of chunks,
// which have their own checksums. The same must come to the same in all versions of this
// program, so nothing here looks into a value.
func (o *OSD) Digest(ctx context.Context, pg uint32, s Stretch) (Digest, error) {
	return o.comparer.Digest(ctx, pg, s)
}

// Replace implements Peer.
func (o *OSD) Replace(ctx context.Context, pg uint32, from int) error {
	return o.topology.replace(ctx, pg, from)
}
