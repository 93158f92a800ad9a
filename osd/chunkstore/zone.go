package chunkstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/disk"
	"pillarbox/objstore"
)

// The records of a dense segment share pages, so a hole cannot free one of them.
// Such a segment is divided into zones, and no record crosses the end of a zone. The
// caller counts what it still references in each zone. To compact one, it copies
// those records, durably records their new locations, and frees the whole zone.

// ZoneSize is the length of a zone.
const ZoneSize = 4 << 20

// syncEvery is how much CopyZone writes between syncs. One large sync would delay
// those of the write-ahead log.
const syncEvery = 1 << 20

// Zone identifies a zone.
type Zone struct{ Seg, Index uint32 }

func (z Zone) String() string { return fmt.Sprintf("%s zone %d", segmentName(z.Seg), z.Index) }

// bounds returns a zone's offsets, without the segment's header.
func (z Zone) bounds() (start, end int64) {
	return max(int64(z.Index)*ZoneSize, align), int64(z.Index+1) * ZoneSize
}

// Zone returns the zone of a record that is InZone, and the bytes of the zone's pages
// up to the end of the record.
func (l Loc) Zone() (z Zone, used int64) {
	z = Zone{l.Seg, uint32(l.offset() / ZoneSize)}
	start, _ := z.bounds()
	return z, roundUp(l.offset()+l.size()) - start
}

// Copy is a record in a zone, such as one that CopyZone has written.
type Copy struct {
	ID objstore.ChunkID
	To Loc
}

// CopyZone appends the records of a zone that wanted accepts to the resident stream,
// and returns them. It does not copy damaged records; it lists those whose header is
// intact. No later record goes into the zone. It must not run concurrently with an
// Append to the resident stream.
func (s *Store) CopyZone(z Zone, wanted func(objstore.ChunkID, Loc) (bool, error)) (copies []Copy, damaged []objstore.ChunkID, _ error) {
	seg, err := s.segment(z.Seg)
	if err != nil {
		return nil, nil, unlessMissing(err) // it was removed when its last zone was freed
	}
	start, end := z.bounds()
	st := &s.streams[Resident]
	st.mu.Lock()
	if st.active == seg {
		st.off = max(st.off, end)
	}
	st.mu.Unlock()
	data, err := readZone(seg, start, end)
	if err != nil {
		return nil, nil, err
	}
	scratch, unsynced := make([]byte, blockSize), 0
	// A message may contain text that looks like a record, so only a record that the
	// caller knows is skipped as a whole.
	for at := 0; ; {
		skip := bytes.Index(data[at:], []byte(packedMagic))
		if skip < 0 {
			return copies, damaged, nil
		}
		at += skip
		h, ok := decodePacked(data[at:], seg.salt.mask(start+int64(at)))
		if ok = ok && at+h.size <= len(data); ok {
			if ok, err = wanted(h.id, h.locAt(z.Seg, start+int64(at))); err != nil {
				return nil, nil, err
			}
		}
		if !ok {
			at++
			continue
		}
		record := seg.salt.toggle(data[at:][:h.size], start+int64(at))
		if at += h.size; !h.intact(record, scratch) {
			damaged = append(damaged, h.id)
			continue
		}
		to, err := s.appendRecord(Resident, record, false)
		if unsynced += h.size; err == nil && unsynced >= syncEvery {
			unsynced, err = 0, s.Sync(Resident)
		}
		if err != nil {
			return nil, nil, err
		}
		copies = append(copies, Copy{h.id, to})
	}
}

// readZone returns the bytes of a zone, with zeros in place of unreadable pages.
func readZone(seg *segment, start, end int64) ([]byte, error) {
	data := make([]byte, end-start)
	for done := 0; done < len(data); {
		n, err := seg.f.ReadAt(data[done:], start+int64(done))
		switch done += n; {
		case errors.Is(err, io.EOF):
			return data[:done], nil
		case errors.Is(err, unix.EIO):
			done = int(roundUp(int64(done) + 1))
		case err != nil:
			return nil, fmt.Errorf("read %s at %d: %w", seg.path, start+int64(done), err)
		}
	}
	return data, nil
}

// intact reports whether every block of a record matches its checksum.
func (h *packedHeader) intact(record, scratch []byte) bool {
	rest := record[packedHeaderSize(h.length):]
	for i := range blocks(h.length) {
		if !h.expand(i, scratch[:h.plain(i)], rest[:h.stored(i)]) {
			return false
		}
		rest = rest[h.stored(i):]
	}
	return true
}

// FreeZone durably returns a zone's space to the filesystem. The caller must have called
// CopyZone, and must have durably forgotten every record in the zone.
func (s *Store) FreeZone(z Zone) error {
	seg, err := s.segment(z.Seg)
	if err != nil {
		return unlessMissing(err) // it was removed when its last zone was freed
	}
	start, end := z.bounds()
	if err := seg.punch(start, end); err != nil {
		return err
	}
	s.markDirty(seg)
	if err := s.Sync(Resident); err != nil {
		return err
	}
	return s.removeIfEmpty(seg)
}

// markDirty makes the next Sync cover a dense segment.
func (s *Store) markDirty(seg *segment) {
	st := &s.streams[Resident]
	st.mu.Lock()
	st.appended++
	st.dirty[seg] = struct{}{}
	st.mu.Unlock()
}

// TrimZones frees what a crash left behind the used part of each zone, in the
// segments from a position on.
func (s *Store) TrimZones(from Position, used func(Zone) int64) error {
	for _, seg := range s.sorted(Resident, from.Seg) {
		if !seg.dense {
			continue
		}
		z := Zone{Seg: seg.id}
		if seg.id == from.Seg {
			z.Index = from.Off / (ZoneSize / align)
		}
		for ; int64(z.Index)*ZoneSize < seg.size; z.Index++ {
			start, end := z.bounds()
			if err := seg.punch(start+used(z), end); err != nil {
				return err
			}
		}
		if err := s.removeIfEmpty(seg); err != nil {
			return err
		}
	}
	return nil
}

// Discard frees every record that a stream has received since Position returned from.
func (s *Store) Discard(kind Stream, from Position) error {
	for _, seg := range s.sorted(kind, from.Seg) {
		start := int64(align)
		if seg.id == from.Seg {
			start = max(start, int64(from.Off)*align)
		}
		if err := seg.punch(start, segmentSize); err != nil {
			return err
		}
		if err := s.removeIfEmpty(seg); err != nil {
			return err
		}
	}
	return nil
}

func (seg *segment) punch(start, end int64) error {
	if start >= end {
		return nil
	}
	if err := disk.Punch(seg.f, start, end-start); err != nil {
		return fmt.Errorf("free %s from offset %d: %w", seg.path, start, err)
	}
	return nil
}
