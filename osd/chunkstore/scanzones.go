package chunkstore

import (
	"bytes"

	"pillarbox/objstore"
)

// ScanZones is Scan for all dense segments. It also finds records that were deleted
// and not yet compacted away.
func (s *Store) ScanZones(fn func(objstore.ChunkID, Loc) error) error {
	if err := s.openFrom(0); err != nil {
		return err
	}
	scratch := make([]byte, blockSize)
	for _, seg := range s.sorted(Resident, 0) {
		for z := (Zone{Seg: seg.id}); seg.dense && int64(z.Index)*ZoneSize < seg.size; z.Index++ {
			start, end := z.bounds()
			data, err := readZone(seg, start, end)
			if err != nil {
				return err
			}
			for at := 0; ; {
				skip := bytes.Index(data[at:], []byte(packedMagic))
				if skip < 0 {
					break
				}
				at += skip
				h, ok := decodePacked(data[at:], seg.salt.mask(start+int64(at)))
				if !ok || at+h.size > len(data) || !h.intact(data[at:][:h.size], scratch) {
					at++
					continue
				}
				if err := fn(h.id, h.locAt(seg.id, start+int64(at))); err != nil {
					return err
				}
				at += h.size
			}
		}
	}
	return nil
}

// Headers lists the records of a zone by their headers. In an unsalted segment, some may be text of a message.
func (s *Store) Headers(z Zone) (records []Copy, _ error) {
	seg, err := s.segment(z.Seg)
	if err != nil {
		return nil, err
	}
	start, end := z.bounds()
	data, err := readZone(seg, start, end)
	for at := 0; ; at++ {
		skip := bytes.Index(data[at:], []byte(packedMagic))
		if at += skip; skip < 0 {
			return records, err
		}
		if h, ok := decodePacked(data[at:], seg.salt.mask(start+int64(at))); ok {
			records = append(records, Copy{h.id, h.locAt(seg.id, start+int64(at))})
		}
	}
}
