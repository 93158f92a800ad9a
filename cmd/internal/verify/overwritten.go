package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"pillarbox/cmd/internal/node"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// parallelFiles is how many files FindOverwritten checks at a time.
const parallelFiles = 16

// Reason says why a range of a file is reported.
type Reason string

// The reasons for a DamagedRange.
const (
	// ReusedID: the body was written at several offsets. Only the last write is intact.
	ReusedID Reason = "reused_id"
	// ShortBody: a shorter body replaced the one that the range needs. Reads fail.
	ShortBody Reason = "short_body"
	// Unreadable: the body is damaged in another way, and could not be checked.
	Unreadable Reason = "unreadable"
)

// DamagedRange is a part of a file that may not hold the bytes that were written.
type DamagedRange struct {
	Offset uint64 `json:"offset"`
	Length uint32 `json:"length"`
	Chunk  string `json:"chunk"`
	Reason Reason `json:"reason"`
}

// DamagedFile is a file with at least one DamagedRange.
type DamagedFile struct {
	Path   string         `json:"path"` // below the mount point; names in the trash begin with "(trash) "
	Inode  objstore.Ino   `json:"inode"`
	Ranges []DamagedRange `json:"ranges"`
}

// OverwrittenReport is the result of FindOverwritten.
type OverwrittenReport struct {
	Checked int           `json:"checked_files"`
	Damaged []DamagedFile `json:"damaged_files"` // by path
}

// FindOverwritten lists the files whose extents show that an encrypted body was
// overwritten, see seal.MayBeReused. The evidence is lost when such a body is rewritten.
func FindOverwritten(ctx context.Context, s *node.Store) (*OverwrittenReport, error) {
	var mu sync.Mutex // guards report
	report := &OverwrittenReport{Damaged: []DamagedFile{}}
	c := bodyChecker{newTree(s)}
	checks, checking := errgroup.WithContext(ctx)
	checks.SetLimit(parallelFiles)
	walkErr := c.walk(checking, func(ctx context.Context, ino objstore.Ino, path string) error {
		checks.Go(func() error {
			ranges, err := c.file(ctx, ino)
			if objstore.Gone(err) {
				return nil // deleted during the scan
			}
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			mu.Lock()
			defer mu.Unlock()
			report.Checked++
			if len(ranges) > 0 {
				report.Damaged = append(report.Damaged, DamagedFile{Path: path, Inode: ino, Ranges: ranges})
			}
			return nil
		})
		return ctx.Err()
	})
	if err := cmp.Or(checks.Wait(), walkErr); err != nil {
		return nil, err
	}
	slices.SortFunc(report.Damaged, func(a, b DamagedFile) int { return cmp.Compare(a.Path, b.Path) })
	return report, nil
}

// bodyChecker compares the extents of files with the bodies that they reference.
type bodyChecker struct{ tree }

func (c bodyChecker) file(ctx context.Context, ino objstore.Ino) (ranges []DamagedRange, _ error) {
	for extents, err := range c.extents(ctx, ino) {
		if err != nil {
			return nil, err
		}
		for _, e := range extents {
			if !seal.MayBeReused(e.Chunk) {
				continue
			}
			reason, err := c.extent(ctx, ino, e, extents)
			if err != nil {
				return nil, err
			}
			if reason != "" {
				ranges = append(ranges, DamagedRange{Offset: e.Off, Length: e.Len, Chunk: e.Chunk.String(), Reason: reason})
			}
		}
	}
	return ranges, nil
}

// extent checks one of the extents of a file. It returns "" if it finds no damage.
func (c bodyChecker) extent(ctx context.Context, ino objstore.Ino, e objstore.Extent, extents []objstore.Extent) (Reason, error) {
	if e.Chunk.Ino != ino { // a copy shares the body, so the original file has the evidence
		var err error
		extents, err = c.s.Store.Extents(ctx, e.Chunk.Ino, uint64(e.Chunk.Index)*objstore.ChunkSize, objstore.ChunkSize)
		if err != nil && !objstore.Gone(err) {
			return "", err
		}
	}
	if writtenTwice(e.Chunk, extents) {
		return ReusedID, nil
	}
	size, err := seal.BodySize(func(off uint32, p []byte) error { return c.s.Client.ReadChunk(ctx, e.Chunk, off, p) })
	switch {
	case objstore.Gone(err): // rewritten during the scan
		return "", nil
	case errors.Is(err, objstore.Corrupt):
		return Unreadable, nil
	case err != nil:
		return "", err
	case int(e.ChunkOff+e.Len) > size:
		return ShortBody, nil
	}
	return "", nil
}

// writtenTwice reports whether extents place the start of a body at different file
// offsets. The pieces that later writes leave of one body all agree on its start.
func writtenTwice(id objstore.ChunkID, extents []objstore.Extent) bool {
	var start uint64
	seen := false
	for _, e := range extents {
		if e.Chunk != id {
			continue
		}
		at := e.Off - uint64(e.ChunkOff)
		if seen && at != start {
			return true
		}
		start, seen = at, true
	}
	return false
}
