package osd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"pillarbox/internal/disk"
	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
)

// An OSD of a cluster recovers from damaged metadata by giving up its replicas. It
// starts again without a log, and therefore does not vote until it has a snapshot.

// maxQuarantined is how often an OSD recovers before the admin must look at its disk.
const maxQuarantined = 3

// ConfirmReplicated returns nil once every placement group has committed an entry without
// a stopped OSD. A majority of the other OSDs then holds all that this one acknowledged.
func ConfirmReplicated(ctx context.Context, stopped int, m *objstore.Map, peers Peers) error {
	for pg := range uint32(m.Meta().PGs) {
		candidates := slices.Clone(m.Acting(m.Meta(), pg))
		for _, o := range m.OSDs { // the group may be moving
			if !slices.Contains(candidates, o.ID) {
				candidates = append(candidates, o.ID)
			}
		}
		if !slices.ContainsFunc(candidates, func(id int) bool { return id != stopped && advance(ctx, m, peers, id, pg) }) {
			return fmt.Errorf("placement group %d has no majority without osd.%d: %w", pg, stopped, objstore.Unavailable)
		}
	}
	return nil
}

func advance(ctx context.Context, m *objstore.Map, peers Peers, id int, pg uint32) bool {
	if o := m.OSD(id); o == nil || !o.Up {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 5*advanceTime)
	defer cancel()
	peer, err := peers.Peer(id)
	return err == nil && peer.Advance(ctx, pg) == nil
}

// DiscardMetadata moves the database and the log of a stopped OSD into a new directory,
// which it returns. Call ConfirmReplicated first. The next Open finds the pooled chunks
// in their segments, and frees the small bodies.
func DiscardMetadata(dir string, damage error) (string, error) {
	earlier, err := Quarantined(dir)
	if err != nil {
		return "", err
	}
	if len(earlier) >= maxQuarantined {
		return "", fmt.Errorf("its metadata was damaged %d times before; replace the disk, or remove %s* to try again", len(earlier), filepath.Join(dir, quarantinePrefix))
	}
	to, err := newQuarantine(dir, damage)
	if err != nil {
		return "", err
	}
	for _, name := range []string{dbDir, walDir} { // after a crash in between, Open reports the missing database
		if err := disk.Rename(filepath.Join(dir, name), filepath.Join(to, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
		if err := errors.Join(durable.SyncDir(to), durable.SyncDir(dir)); err != nil {
			return "", err
		}
	}
	rare.Hit(rare.MetadataDiscarded)
	return to, nil
}
