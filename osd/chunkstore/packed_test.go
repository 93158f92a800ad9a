package chunkstore

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/objstore/compress"
)

// mixed returns n bytes whose blocks are compressible and random by turns.
func mixed(seed uint64, n int) []byte {
	b := body(seed, n)
	for at := 0; at < n; at += 2 * blockSize {
		block := b[at:min(n, at+blockSize)]
		copy(block, hex.EncodeToString(block))
	}
	return b
}

func mustAppend(t *testing.T, s *Store, kind Stream, i int, data []byte) Loc {
	t.Helper()
	loc, err := s.Append(kind, chunk(i), data)
	if err != nil {
		t.Fatal(err)
	}
	return loc
}

func flip(t *testing.T, s *Store, loc Loc, at int64) {
	t.Helper()
	f, b := s.segs[loc.Seg].f, make([]byte, 1)
	_, err := f.ReadAt(b, loc.offset()+at)
	if b[0] ^= 0x10; err == nil {
		_, err = f.WriteAt(b, loc.offset()+at)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestPackedRecordsReadBack(t *testing.T) {
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	s := open(t, dir)
	var pooled []Loc
	for _, mode := range []Mode{Compressed, Aligned, Dense, Compressed, Base64} {
		s.SetMode(mode)
		for i, n := range []int{1, 700, blockSize, blockSize + 1, blockSize + objstore.SealRoom, directSize, 1<<20 + 5, MaxChunk} {
			for _, data := range [][]byte{mixed(1, n), body(2, n)} {
				kind := Resident
				if n >= directSize || i == 1 {
					kind = Pooled
				}
				loc := mustAppend(t, s, kind, i, data)
				if kind == Pooled {
					pooled = append(pooled, loc)
				}
				for try := range 8 {
					off := rng.IntN(n) * min(try, 1)
					got := make([]byte, n-off-rng.IntN(n-off)*(try/4))
					if err := s.Read(loc, chunk(i), uint32(off), got); err != nil || !bytes.Equal(got, data[off:][:len(got)]) {
						t.Fatalf("mode %d: %d bytes at %d of %d: %v", mode, len(got), off, n, err)
					}
				}
			}
		}
	}
	var found []Loc
	err := open(t, dir).Scan(Pooled, Position{}, func(_ objstore.ChunkID, loc Loc) error { found = append(found, loc); return nil })
	if err != nil || !slices.Equal(found, pooled) {
		t.Fatalf("the scan found %d of %d records: %v", len(found), len(pooled), err)
	}
}

func TestOnlyCompressibleDataShrinks(t *testing.T) {
	s, text := open(t, t.TempDir()), mixed(1, 5000)
	raw := int64(packedHeaderSize(len(text)) + len(text))
	s.SetMode(Dense)
	if loc := mustAppend(t, s, Resident, 0, text); loc.DiskSize() != raw {
		t.Errorf("with compression off, text takes %d bytes", loc.DiskSize())
	}
	s.SetMode(Compressed)
	first, second := mustAppend(t, s, Resident, 1, text), mustAppend(t, s, Resident, 2, body(1, len(text)))
	if first.DiskSize() > raw*6/10 || second.DiskSize() != raw || second.offset() != first.offset()+first.DiskSize() {
		t.Errorf("text is at %+v, random bytes at %+v", first, second)
	}
	if err := s.Sync(Resident); err != nil {
		t.Fatal(err)
	}
	if loc := mustAppend(t, s, Resident, 3, text); loc.Skip != 0 {
		t.Errorf("a record shares a page that has been synced: %+v", loc)
	}
}

func TestDamagedPackedRecord(t *testing.T) {
	s := open(t, t.TempDir())
	s.SetMode(Compressed)
	for _, n := range []int{3000, 3 * blockSize} {
		data, got := mixed(1, n), make([]byte, n)
		loc := mustAppend(t, s, Pooled, 0, data)
		for at := int64(0); at < int64(loc.Size); at += 1 + at/16 {
			flip(t, s, loc, at)
			if err := s.Read(loc, chunk(0), 0, got); !errors.Is(err, objstore.Corrupt) && (err != nil || !bytes.Equal(got, data)) {
				t.Fatalf("byte %d of %d flipped: %v", at, loc.Size, err)
			}
			flip(t, s, loc, at)
		}
	}
}

func TestCopyZone(t *testing.T) {
	s := open(t, t.TempDir())
	s.SetMode(Dense)
	// A message can hold a valid header, here of a record that would cover its neighbours.
	forged := appendPacked(nil, chunk(1), InZone, compress.None, blocklist.Plain(body(9, 60_000)))[:100]
	bodies, live := map[objstore.ChunkID][]byte{}, map[objstore.ChunkID]Loc{}
	var first Zone
	for i := range 100 {
		data := append(slices.Clone(forged), body(uint64(i), 50_000)...)
		loc := mustAppend(t, s, Resident, i, data)
		z, used := loc.Zone()
		if i == 0 {
			first = z
		}
		if used > ZoneSize {
			t.Fatalf("record %d crosses the end of its zone", i)
		}
		if z == first && i%2 == 1 {
			bodies[chunk(i)], live[chunk(i)] = data, loc
		}
	}
	flip(t, s, live[chunk(3)], 5)    // the header
	flip(t, s, live[chunk(7)], 5000) // the data
	copies, damaged, err := s.CopyZone(first, func(id objstore.ChunkID, loc Loc) (bool, error) { return live[id] == loc, nil })
	if err != nil || len(copies) != len(live)-2 || !slices.Equal(damaged, []objstore.ChunkID{chunk(7)}) {
		t.Fatalf("copied %d of %d, damaged %v: %v", len(copies), len(live), damaged, err)
	}
	before := blocksInUse(t, s)
	if err := s.FreeZone(first); err != nil || blocksInUse(t, s) > before*45/100 {
		t.Fatalf("%d of %d blocks remain: %v", blocksInUse(t, s), before, err)
	}
	for _, c := range copies {
		got := make([]byte, c.To.Len)
		if err := s.Read(c.To, c.ID, 0, got); err != nil || !bytes.Equal(got, bodies[c.ID]) {
			t.Fatalf("the copy of %v: %v", c.ID, err)
		}
	}
}

func TestTrimZonesKeepsOnlyUsedPages(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	s.SetMode(Dense)
	kept := mustAppend(t, s, Resident, 0, body(0, 5000))
	zone, used := kept.Zone()
	for i := range 100 {
		mustAppend(t, s, Resident, i+1, body(1, 60_000))
	}
	s = open(t, dir)
	err := s.TrimZones(Position{}, func(z Zone) int64 { return map[Zone]int64{zone: used}[z] })
	if err = errors.Join(err, s.Verify(kept, chunk(0))); err != nil {
		t.Fatal(err)
	}
	if err := s.TrimZones(Position{}, func(Zone) int64 { return 0 }); err != nil {
		t.Fatal(err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Fatalf("%d segments remain: %v", len(files), err)
	}
}

func FuzzDecodePacked(f *testing.F) {
	f.Add(appendPacked(nil, chunk(1), InZone|Tried, compress.Zstd, blocklist.Plain(mixed(1, 300))))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, ok := decodePacked(b, 0)
		if ok && (h.length > MaxChunk || h.size > packedHeaderSize(h.length)+h.length) {
			t.Fatalf("accepted %+v", h)
		}
		if ok && h.size <= len(b) {
			h.intact(b[:h.size], make([]byte, blockSize))
		}
	})
}
