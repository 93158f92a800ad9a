package trash

import (
	"context"

	"pillarbox/internal/audit"
)

// Purged counts the files that Purge removed.
type Purged struct {
	Files int    `json:"files"`
	Bytes uint64 `json:"bytes"`
}

// Purge removes the entries at or below the path from the trash. A removed account
// goes with its last entry, and so does its key.
func (m *Mount) Purge(ctx context.Context, p Period, dryRun bool) (total Purged, _ error) {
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
		return gone.commit(ctx, m)
	})
	if !dryRun {
		m.record(ctx, audit.TrashPurge, p, total.Files, err)
	}
	return total, err
}
