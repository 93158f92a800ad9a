package keep

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/objstore/pool"
)

// A crash can leave a staged body that the provider has too. Damage to it loses nothing.
func TestDamagedAfterUpload(t *testing.T) {
	s := newSite(t)
	s.settle()
	s.out.set(away)
	body := text(rand.New(rand.NewPCG(8, 8)), 100_000)
	ino := s.write("uploaded", body)
	ids, err := s.osd.Kept(t.Context())
	if err != nil || len(ids) != 1 {
		t.Fatalf("staged: %v, %v", ids, err)
	}
	stored, err := s.osd.FetchChunk(t.Context(), ids[0])
	s.must(err)
	s.close()
	segments, err := filepath.Glob(filepath.Join(s.dir, "osd", "chunks", "*.seg"))
	s.must(err)
	for _, name := range segments {
		b, err := os.ReadFile(name)
		s.must(err)
		if len(b) > 50_000 {
			b[50_000] ^= 1
			s.must(os.WriteFile(name, b, 0o600))
		}
	}

	s.open()
	_, err = s.osd.Scrub(t.Context())
	s.must(err)
	if st := s.osd.Stats(); st.Bad != 1 || st.LostChunks != 0 || !strings.Contains(st.Unrepaired, "may have a good copy") {
		t.Errorf("the OSD cannot know whether the body is lost: %+v", st)
	}
	s.close()

	s.must(s.out.Memory.Put(t.Context(), pool.Name(ids[0]), stored))
	s.out.set(nil)
	s.open()
	s.emptied(1)
	s.holds(ino, body)
}
