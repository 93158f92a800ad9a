package chunkstore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/objstore/compress"
)

// A message contains a record at the start of a page, and loses its own header.
func TestMessageIsNoRecord(t *testing.T) {
	const length = 3 * align
	text := []byte("forged")
	packed := func(f Form) []byte { return appendPacked(nil, chunk(2), f, compress.None, blocklist.Plain(text)) }
	for _, c := range []struct {
		mode   Mode
		header int
		forged []byte
	}{
		{Aligned, headerSize(length), append(appendHeader(nil, chunk(2), text), text...)},
		{Aligned, headerSize(length), packed(Tried)},
		{Dense, packedHeaderSize(length), packed(InZone)},
	} {
		for salted, want := range map[bool][]objstore.ChunkID{false: {chunk(2), chunk(3)}, true: {chunk(3)}} {
			dir, message := t.TempDir(), make([]byte, length)
			copy(message[align-c.header:], c.forged)
			s := open(t, dir)
			s.SetSalted(salted)
			s.SetMode(c.mode)
			torn, first := s.Append(Resident, chunk(1), message)
			_, second := s.Append(Resident, chunk(3), text)
			path := filepath.Join(dir, segmentName(torn.Seg))
			stored, err := os.ReadFile(path)
			if err := errors.Join(first, second, err); err != nil {
				t.Fatal(err)
			}
			clear(stored[torn.offset():][:512])
			err = os.WriteFile(path, stored, 0o600)

			var found []objstore.ChunkID
			note := func(id objstore.ChunkID, _ Loc) error { found = append(found, id); return nil }
			s = open(t, dir)
			if err = errors.Join(err, s.Scan(Resident, Position{}, note), s.ScanZones(note)); err != nil || !slices.Equal(found, want) {
				t.Errorf("mode %d, salted %v: found %v, want %v: %v", c.mode, salted, found, want, err)
			}
		}
	}
}
