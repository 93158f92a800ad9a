package mirror

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

// patience is how long CatchUp waits for a group that has no leader.
const patience = time.Minute

// CatchUp makes one round in which every group responds. It is an alternative to Run.
func (m *Mirror) CatchUp(ctx context.Context) error {
	// With the root volume up to date, the round rarely has to poll the other groups twice.
	cm := m.now.Load()
	_, _ = m.catchUp(ctx, cm, cm.Group(objstore.RootVolume)) // the round repeats a failure
	for {
		_, err := m.round(ctx)
		if m.note(err); err == nil {
			return nil
		}
		if since, _ := m.Health(); time.Since(since) > patience {
			return fmt.Errorf("copy the cluster's metadata: %w", err)
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// resync replaces the copy of a group whose log is no longer available, and
// reports whether the accounts may have changed.
func (m *Mirror) resync(ctx context.Context, cm *objstore.Map, pg uint32) (accounts bool, err error) {
	before, err := m.rootDigest(cm, pg)
	if err == nil {
		err = m.ask(ctx, pg, func(leader *osdrpc.Conn) error {
			return m.o.FollowState(ctx, pg, func(take func(osd.GroupPiece) error) error { return leader.State(ctx, pg, take) })
		})
	}
	if err == nil {
		err = m.noteVolumes(cm.Meta().Ancestor(pg, m.o.Groups()))
	}
	if err != nil {
		return true, err
	}
	after, err := m.rootDigest(cm, pg)
	return err != nil || after != before, err
}

// rootDigest hashes the copy of the root volume, if the source group holds that volume.
func (m *Mirror) rootDigest(cm *objstore.Map, pg uint32) (string, error) {
	if pg != cm.Group(objstore.RootVolume) {
		return "", nil
	}
	h := sha256.New()
	err := m.o.View(m.o.Map().Group(objstore.RootVolume), func(v volume.View) error {
		return v.Scan(binary.BigEndian.AppendUint32(nil, uint32(objstore.RootVolume)), nil, func(key, value []byte) bool {
			h.Write(volume.Delta{{Key: key, Value: value}}.AppendTo(nil))
			return true
		})
	})
	return string(h.Sum(nil)), err
}
