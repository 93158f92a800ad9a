package coherence

import (
	"context"
	"encoding/binary"
	"slices"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// The only session that caches a volume owns it. The leader may acknowledge an
// owner's changes before commit, as soon as they are ordered in its own log; Ceph's
// metadata server calls this an early reply. The owner retains such changes until
// they commit, and replays them to a new leader. Ownership is replicated, so the new
// leader admits no other session until the owner has reclaimed or its lease has expired.

// OwnerPrefix begins the keys of owner records. No volume's key begins with it.
const OwnerPrefix = 0xfb

// OwnerKey is the key of a volume's owner record. Four zeros follow the prefix,
// because the fifth byte of a volume's key is its kind, and no kind is 0.
func OwnerKey(vol objstore.VolumeID) []byte {
	return binary.BigEndian.AppendUint32([]byte{OwnerPrefix, 0, 0, 0, 0}, uint32(vol))
}

// ParseOwnerKey is the inverse of OwnerKey.
func ParseOwnerKey(key []byte) (vol objstore.VolumeID, ok bool) {
	if len(key) != 9 || key[0] != OwnerPrefix {
		return 0, false
	}
	return objstore.VolumeID(binary.BigEndian.Uint32(key[5:])), true
}

type owner struct {
	session uint64 // 0 if the volume has no owner
	index   uint64 // of the entry that made the session the owner
	revoked bool   // an entry that ends the ownership is logged
}

// record is the write that makes o the owner of a volume.
func (o owner) record(vol objstore.VolumeID) volume.Write {
	w := volume.Write{Key: OwnerKey(vol)}
	if o.session != 0 {
		w.Value = binary.BigEndian.AppendUint64(nil, o.session)
	}
	return w
}

// loadOwners is a part of Lead. It needs mu.
func (g *Group) loadOwners(v volume.View) error {
	g.owners = map[objstore.VolumeID]owner{}
	return v.Scan([]byte{OwnerPrefix}, nil, func(key, val []byte) bool {
		if vol, ok := ParseOwnerKey(key); ok && len(val) == 8 {
			g.owners[vol] = owner{session: binary.BigEndian.Uint64(val)}
		}
		return true
	})
}

// Owner returns the session that owns a volume, or 0.
func (g *Group) Owner(vol objstore.VolumeID) uint64 { return g.owner(vol).session }

func (g *Group) owner(vol objstore.VolumeID) owner {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.owners[vol]
}

func (g *Group) setOwner(vol objstore.VolumeID, o owner) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if o.session == 0 {
		delete(g.owners, vol)
	} else if g.owners != nil {
		g.owners[vol] = o
	}
}

// MayAckEarly reports whether a change may be acknowledged before commit. A replayed
// change already was, and no other session has been admitted since. It needs the
// replica's lock, shared or exclusive.
func (g *Group) MayAckEarly(vol objstore.VolumeID, r objstore.Request) bool {
	o := g.owner(vol)
	return o.session == r.Session && (r.Made != 0 || o.index <= g.replica.Status().Committed && g.exclusive(vol, r.Session))
}

// WillReplay reports whether the session in ctx would replay all uncommitted changes
// of a volume to a new leader: it owns the volume and has the responses to all of
// them. It needs the replica's lock, shared or exclusive.
func (g *Group) WillReplay(ctx context.Context, vol objstore.VolumeID) bool {
	lease, ok := objstore.LeaseOf(ctx)
	if !ok || !g.MayAckEarly(vol, objstore.Request{Session: lease.Session}) {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inFlight[vol] == 0
}

// nextOwner returns the owner of the volume after a session's change, and whether
// it differs from the current one. It needs the replica's exclusive lock.
func (g *Group) nextOwner(c objstore.Change, session uint64) (next owner, changed bool) {
	vol := c.Volume()
	_, drop := c.(objstore.DropVolume)
	if !drop && vol != objstore.RootVolume && g.exclusive(vol, session) {
		next.session = session
	}
	g.mu.Lock()
	current, d := g.owners[vol], g.delegations[vol]
	mayHaveChanges := d != nil && d.holder.session == current.session || g.isSuspended(current.session)
	g.mu.Unlock()
	// An owner with a delegation stays the owner after other sessions arrive,
	// because it may have executed changes that it has not sent yet. So does a suspended one, until Admit.
	if current.session == next.session || !drop && mayHaveChanges {
		return current, false
	}
	return next, true
}

// maxRevocations is how many owner records one log entry removes.
const maxRevocations = 10_000

// revocations returns a delta that removes the owner records of ended sessions.
// Complete is false if more records remain.
func (g *Group) revocations(sessions []uint64) (delta volume.Delta, complete bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for vol, o := range g.owners {
		if o.revoked || !slices.Contains(sessions, o.session) {
			continue
		}
		if len(delta) == maxRevocations {
			return delta, false
		}
		delta = append(delta, volume.Write{Key: OwnerKey(vol)})
	}
	return delta, true
}

// lostNumbers exceeds the inode numbers that an owner can have taken in uncommitted changes.
const lostNumbers = 1 << 14

// skipLostNumbers returns the writes that retire the inode numbers which the revoked owners
// may have used in lost changes. Their hosts' kernels can still have those inodes open, and
// would confuse them with new files. It needs the replica's lock.
func (g *Group) skipLostNumbers(revocations volume.Delta) (delta volume.Delta) {
	for _, w := range revocations {
		vol, _ := ParseOwnerKey(w.Key)
		g.mu.Lock()
		c := g.clients[g.owners[vol].session]
		clean := c != nil && c.closed
		g.mu.Unlock()
		if clean {
			continue
		}
		rare.Hit(rare.InodeNumbersSkipped)
		skip, err := volume.SkipNumbers(g.replica.State(), vol, lostNumbers)
		if g.replica.CanLead() != nil {
			return nil // Propose fails too
		}
		if err != nil { // a damaged volume must not keep the lease alive
			g.sessions.log.Warn("cannot retire the inode numbers of an expired client", "volume", vol, "err", err)
		}
		delta = append(delta, skip...)
	}
	return delta
}

// markRevoked records that the revocations in a delta are logged. The owners stay
// in memory, so other sessions wait until the session's removal has committed.
func (g *Group) markRevoked(delta volume.Delta) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, w := range delta {
		if vol, ok := ParseOwnerKey(w.Key); ok {
			o := g.owners[vol]
			o.revoked = true
			g.owners[vol] = o
		}
	}
}

// awaitReplay returns when the changes that an earlier leader acknowledged to a
// volume's owner have been replayed, or never will be.
func (g *Group) awaitReplay(ctx context.Context, vol objstore.VolumeID) error {
	lease, _ := objstore.LeaseOf(ctx)
	for {
		now := g.now()
		waitUntil, changed := g.replayDeadline(vol, lease.Session, now)
		if waitUntil == 0 {
			return nil
		}
		rare.Hit(rare.ReplayAwaited)
		if err := g.sleep(ctx, waitUntil-now, changed); err != nil {
			return err
		}
		if err := g.checkLeader(); err != nil {
			return err
		}
	}
}

// replayDeadline returns the tick until which self must wait for a volume's owner
// to reclaim, or 0 if it need not wait.
func (g *Group) replayDeadline(vol objstore.VolumeID, self uint64, now int64) (waitUntil int64, changed <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	o, owned := g.owners[vol]
	if !owned || o.session == self {
		return 0, nil
	}
	c := g.clients[o.session]
	if c == nil || c.reclaimed {
		return 0, nil
	}
	return max(c.deadline, now+1), g.changed
}
