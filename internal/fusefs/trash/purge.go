package trash

import (
	"context"
	"fmt"
	"maps"

	"pillarbox/internal/audit"
	"pillarbox/objstore"
)

// Purged counts the files that Purge removed.
type Purged struct {
	Files int    `json:"files"`
	Bytes uint64 `json:"bytes"`
}

// Purge removes the entries at or below the path from the trash. A removed account
// goes with its last entry, and so does its key.
func (m *Mount) Purge(ctx context.Context, p Period, dryRun bool) (total Purged, _ error) {
	held := 0
	err := m.eachTree(ctx, func(t *tree) error {
		gone := removal{}
		for _, f := range t.files {
			if !m.selects(p, f.path(), f.Deleted) {
				continue
			}
			if gone.file(f); !f.isControl() {
				total.Files++
				total.Bytes += f.Attr.Size
			}
		}
		for _, d := range t.dirs {
			if m.selects(p, d.path, d.deleted) {
				gone.finish(d)
			}
		}
		if dryRun {
			return nil
		}
		asked := maps.Clone(gone)
		if err := gone.commit(ctx, m); err != nil {
			return err
		}
		n, err := asked.remaining(ctx, m)
		held += n
		return err
	})
	if err == nil && held > 0 {
		err = fmt.Errorf("a hold keeps deleted mail at %q (entries: %d); see 'pillarbox hold ls'", m.Path, held)
	}
	if !dryRun {
		m.record(ctx, audit.TrashPurge, p, total.Files, err)
	}
	return total, err
}

// remaining counts the entries that are still in the trash.
func (r removal) remaining(ctx context.Context, m *Mount) (n int, _ error) {
	for vol, ids := range r {
		entries, err := m.entries(ctx, vol)
		if err != nil {
			return 0, err
		}
		left := map[objstore.TrashID]int{}
		for _, e := range entries {
			left[e.TrashID] = 1
		}
		for _, id := range ids {
			n += left[id]
		}
	}
	return n, nil
}
