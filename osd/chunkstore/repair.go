package chunkstore

import (
	"context"
	"slices"

	"pillarbox/internal/core/disk"
)

// RepairHeaders rewrites the damaged headers of open segments. They are read once, so their
// damage would otherwise stay hidden until it prevents a start.
func (s *Store) RepairHeaders(ctx context.Context) error {
	if s.readOnly {
		return nil
	}
	for _, seg := range slices.Concat(s.sorted(Resident, 0), s.sorted(Pooled, 0)) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		repaired, err := disk.RepairHeader(seg.path, encodeSegmentHeader(seg.id, seg.stream, seg.dense, seg.salt))
		if _, removed := s.segment(seg.id); err != nil && removed == nil {
			return err
		}
		if repaired {
			s.log.Warn("repaired the header of a chunk segment; check the disk", "file", seg.path)
		}
	}
	return nil
}
