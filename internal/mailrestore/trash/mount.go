// Package trash lists, purges and exports deleted files, and offers them to package merge for a restore.
// The mount's process supplies the entries and their contents.
package trash

import (
	"context"
	"errors"
	"slices"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// Mount is the trash at and below a path.
type Mount struct{ *merge.Mount }

// Connect returns the Source of a mount.
type Connect func(*mountpoint.Entry) merge.Source

// Open finds the mount of a path.
func Open(path string, connect Connect) (*Mount, error) {
	path, err := mountpoint.Resolve(path)
	if err != nil {
		return nil, err
	}
	e, err := mountpoint.OfStore(path)
	if err != nil {
		return nil, err
	}
	return open(path, e.Point, connect(e))
}

// IsOutOfReach reports whether an error means that this mount gives no access to the trash:
// it is restricted, a bind mount, or in another container.
func IsOutOfReach(err error) bool {
	return slices.ContainsFunc([]error{objstore.NotPermitted, fault.Usage, fault.MountInUse, fault.NotRunning, mountpoint.ErrNotServed},
		func(kind error) bool { return errors.Is(err, kind) })
}

// Entries lists the trash of a volume, oldest first.
func (m *Mount) Entries(ctx context.Context, vol objstore.VolumeID) ([]objstore.TrashEntry, error) {
	return mailmerge.ListTrash(ctx, vol, m.Source.List)
}

// listed returns the IDs of Entries.
func (m *Mount) listed(ctx context.Context, vol objstore.VolumeID) (map[objstore.TrashID]bool, error) {
	entries, err := m.Entries(ctx, vol)
	ids := map[objstore.TrashID]bool{}
	for _, e := range entries {
		ids[e.TrashID] = true
	}
	return ids, err
}

func open(path, point string, source merge.Source) (*Mount, error) {
	m, err := merge.Open(path, point, source)
	return &Mount{m}, err
}
