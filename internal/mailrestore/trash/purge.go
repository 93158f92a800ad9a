package trash

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
)

// Purged counts the files that Purge removed.
type Purged struct {
	Files int    `json:"files"`
	Bytes uint64 `json:"bytes"`
}

// Purge removes the entries at or below the path from the trash. A removed account
// goes with its last entry, and so does its key.
func (m *Mount) Purge(ctx context.Context, p merge.Period, dryRun bool) (Purged, error) {
	total, err := m.purge(ctx, p, dryRun)
	if !dryRun {
		m.Record(ctx, audit.TrashPurge, p, total.Files, err)
	}
	return total, err
}

// PurgeBelow deletes the trash of another path, which need not exist. It leaves the audit log to the caller.
func (m *Mount) PurgeBelow(ctx context.Context, path string) error {
	below := &Mount{Mount: new(*m.Mount)}
	below.Path = path
	err := below.eachTreeAtPath(ctx, func(*tree) error { return nil }) // purge would try other meanings of a missing path
	if errors.Is(err, errNoSuchPath) {
		return nil
	} else if err == nil {
		_, err = below.purge(ctx, merge.Period{}, false)
	}
	return err
}

func (m *Mount) purge(ctx context.Context, p merge.Period, dryRun bool) (total Purged, _ error) {
	held := 0
	err := m.eachSelectedTree(ctx, func(t *tree) error {
		gone := removal{}
		var counted []*merge.File
		for _, f := range t.Files {
			if !m.selects(p, f.Path(), f.Deleted) {
				continue
			}
			if gone.file(f); !f.IsControl() {
				counted = append(counted, f)
			}
		}
		for _, d := range t.Dirs {
			if m.selects(p, d.Path, d.Deleted) {
				gone.finish(d)
			}
		}
		var left map[objstore.TrashID]bool
		var err error
		if !dryRun {
			err = m.recordPurge(ctx, t, counted)
		}
		if !dryRun && err == nil {
			left, err = gone.purge(ctx, m)
		}
		if err != nil {
			return markOutage(err)
		}
		held += len(left)
		for _, f := range counted {
			if !left[f.TrashID] {
				total.Files++
				total.Bytes += f.Attr.Size
			}
		}
		return nil
	})
	if err == nil && held > 0 {
		err = fmt.Errorf("a hold keeps deleted mail at %q (entries: %d); see 'pillarbox hold ls'", m.Path, held)
	}
	return total, err
}

// recordPurge tells a later rollback that a live account's trash lacks some mail. The files come newest first.
func (m *Mount) recordPurge(ctx context.Context, t *tree, files []*merge.File) error {
	newest := slices.IndexFunc(files, (*merge.File).HoldsMail)
	if newest < 0 || t.Volume == objstore.RootVolume || t.Top.Removed() {
		return nil
	}
	top, err := m.Source.Stat(ctx, objstore.VolumeRoot(t.Volume))
	if err != nil || top.Purged >= files[newest].Deleted {
		return err
	}
	return m.Store.EditDir(ctx, t.Top.Path, func(dir mailmerge.Inode) error {
		return dir.SetXattr(ctx, objstore.TrashPurgedAttr, fmt.Append(nil, files[newest].Deleted))
	})
}

// purge commits the removal, and returns those of its entries that a hold has kept.
func (r removal) purge(ctx context.Context, m *Mount) (map[objstore.TrashID]bool, error) {
	asked := maps.Clone(r)
	if err := r.commit(ctx, m); err != nil {
		return nil, err
	}
	left := map[objstore.TrashID]bool{}
	for vol, ids := range asked {
		listed, err := m.listed(ctx, vol)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			if listed[id] {
				left[id] = true
			}
		}
	}
	return left, nil
}
