package wal

import "pillarbox/internal/core/disk"

// RepairHeaders rewrites damaged headers of the segments in use. Open needs a
// segment's header even if it needs none of its records.
func (l *Log) RepairHeaders() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.readOnly || l.err != nil {
		return nil
	}
	for _, s := range l.segs {
		repaired, err := disk.RepairHeader(s.path, s.header)
		if err != nil {
			return err
		}
		if repaired {
			l.log.Warn("repaired the header of a write-ahead log segment; check the disk", "file", s.path)
		}
	}
	return nil
}
