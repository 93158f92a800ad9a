package mailstore

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"pillarbox/cachefs"
	"pillarbox/objstore"
)

// unsynced records the volumes with changes that the next Sync must cover.
type unsynced struct {
	turn chan struct{} // held by the Sync in progress

	mu sync.Mutex // a leaf
	// losses holds each volume's loss count from before its oldest unsynced change.
	losses map[objstore.VolumeID]uint64
}

func (u *unsynced) add(vol objstore.VolumeID, losses uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.losses == nil {
		u.losses = map[objstore.VolumeID]uint64{}
	}
	if old, ok := u.losses[vol]; !ok || losses < old {
		u.losses[vol] = losses
	}
}

func (u *unsynced) take() map[objstore.VolumeID]uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	losses := u.losses
	u.losses = nil
	return losses
}

// losses counts how often an expired lease discarded unsynced changes of a volume.
func (s *Store) losses(vol objstore.VolumeID) uint64 {
	n, _ := s.stack.Client.Lost(vol)
	return n
}

// change runs a change of the inode's volume that becomes durable at the next Sync.
func (s *Store) change(ino objstore.Ino, apply func() error) error {
	losses := s.losses(ino.Volume())
	err := apply()
	if err == nil {
		s.unsynced.add(ino.Volume(), losses)
	}
	return err
}

// Sync returns when all completed changes of this Store are on stable storage. Only
// Rename, Remove, SetXattr and RemoveXattr need it.
//
// An outage can discard changes that were not synced. The next Sync or Close then
// fails with [ErrLost], once for the whole Store. After any other error, call Sync again.
func (s *Store) Sync(ctx context.Context) error {
	if err := s.use(ctx, func() error { return s.sync(ctx) }); err != nil {
		return fmt.Errorf("sync the store: %w", temporary(err))
	}
	return nil
}

func (s *Store) sync(ctx context.Context) error {
	select {
	case s.unsynced.turn <- struct{}{}:
		defer func() { <-s.unsynced.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	var lost, failed error
	for vol, losses := range s.unsynced.take() {
		if failed == nil {
			failed = s.files.SyncDir(ctx, objstore.VolumeRoot(vol), losses)
		}
		if errors.Is(failed, cachefs.ErrLost) {
			lost, failed = failed, nil
		}
		if failed != nil {
			s.unsynced.add(vol, losses) // the next Sync must cover it
		}
	}
	return errors.Join(lost, failed)
}
