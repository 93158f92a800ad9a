package rescue

import (
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"

	"pillarbox/internal/core/dbdir"
	"pillarbox/osd"
)

var smallBody = strings.Repeat("body", 2000)

func (s *testStore) wantFailure(from *testStore, text string) {
	s.t.Helper()
	report, err := s.try(Options{}, from)
	if s.must(err); len(report.Failed) != 1 || !strings.Contains(report.Failed[0], text) {
		s.t.Errorf("failed: %q, want %q", report.Failed, text)
	}
}

func TestOldDatabaseLeadsToSalvage(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	mixed, fast, snapshot := live.fork(), t.TempDir(), t.TempDir()+"/fast"
	mixed.stop()
	mixed.cm = mixed.cm.Clone()
	mixed.cm.Epoch, mixed.cm.Mons = 2, nil
	live.must(dbdir.Attach(t.Context(), mixed.dir, fast, discardLog))
	mixed.start()
	mixed.stop()
	live.must(exec.Command("cp", "-a", "--sparse=always", fast, snapshot).Run())
	mixed.start()
	mixed.appendTo("/alice/cur/late", smallBody)
	mixed.stop()
	live.must(os.RemoveAll(fast))
	live.must(os.Rename(snapshot, fast))
	live.wantFailure(mixed, "fsck --repair --accept-rollback --data "+path.Dir(mixed.dir))

	report, err := osd.Salvage(t.Context(), osd.Options{Dir: mixed.dir, Map: mixed.cm, Reserve: 1 << 20, Log: discardLog}, osd.CheckOptions{}, dbdir.Verify(mixed.dir))
	live.must(err)
	live.wantFailure(mixed, "1 body without a name in "+report.Quarantine+"/bodies")
	live.must(os.RemoveAll(report.Quarantine + "/bodies"))
	live.want("delivered", live.rescue(mixed).Delivered)
}
