package mirror

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/objstore"
	"pillarbox/osd"
)

// A backup's copy is not verified when it opens. The update that meets damage must say what to do.
func TestCatchUpReportsDamagedCopy(t *testing.T) {
	s := newSite(t)
	vol := s.fill(0)
	for range 200 {
		s.deliver(vol, 3000)
	}
	s.onChanges = logLost
	opt := osd.Options{Dir: t.TempDir(), Map: s.cm, Follows: true, Reserve: 1 << 20}
	catchUp := func() (err error) {
		if s.copy, err = osd.Open(t.Context(), opt); err != nil {
			t.Fatal(err)
		}
		defer func() { err = errors.Join(err, s.copy.Close()) }()
		return s.mirror().CatchUp(t.Context(), nil)
	}
	s.must(catchUp())
	tables, err := filepath.Glob(filepath.Join(opt.Dir, "db", "*.sst"))
	if err != nil || len(tables) != 1 {
		t.Fatalf("tables: %v, %v", tables, err)
	}
	data, err := os.ReadFile(tables[0])
	s.must(err)
	clear(data[len(data)/2:][:16]) // among the account's keys
	s.must(os.WriteFile(tables[0], data, 0o600))
	s.deliver(vol, 3000)
	if err := catchUp(); !errors.Is(err, objstore.Corrupt) || !strings.Contains(err.Error(), "delete the work directory") {
		t.Errorf("the update of a damaged copy: %v", err)
	}
}
