package chunkstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"pillarbox/objstore"
)

func TestStartOpensOnlyRecentSegments(t *testing.T) {
	const old = 10
	s := open(t, t.TempDir())
	s.maxSize = 2 * align
	var locs []Loc
	for i := range old + recentSegments {
		loc, err := s.Append(min(Stream(i), Pooled), chunk(i), body(1, 100)) // the resident stream becomes idle
		if err != nil {
			t.Fatal(err)
		}
		locs = append(locs, loc)
	}
	mark := s.Position(Resident)
	late, err := s.Append(Resident, chunk(99), body(1, 100))
	if err = errors.Join(err, s.Close(), os.WriteFile(filepath.Join(s.dir, segmentName(locs[1].Seg)), body(2, 2*align), 0o600)); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(Options{Dir: s.dir, Lazy: true}); err != nil {
		t.Fatal(err)
	}
	var found Loc
	err = s.Scan(Resident, mark, func(_ objstore.ChunkID, loc Loc) error { found = loc; return nil })
	if err != nil || found != late || len(s.Unopened()) != old {
		t.Errorf("the scan found %v and left %v unopened: %v", found, s.Unopened(), err)
	}
	for _, err := range []error{s.Verify(locs[1], chunk(1)), s.Free(locs[1:2]), s.FreeZone(Zone{Seg: locs[1].Seg})} {
		if !errors.Is(err, objstore.Corrupt) {
			t.Errorf("a segment with a damaged header: %v", err)
		}
	}
	if err := errors.Join(s.Verify(locs[0], chunk(0)), s.Close()); err != nil {
		t.Error(err)
	}
}
