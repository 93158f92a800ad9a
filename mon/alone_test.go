package mon

import (
	"path/filepath"
	"testing"

	"pillarbox/test/harness"
)

// TestRestartBesideFormerPeer lets two monitors each continue alone. Each then answers the
// other that it was removed, which must not stop a monitor that replays its log.
func TestRestartBesideFormerPeer(t *testing.T) {
	harness.Long(t)
	q := newQuorum(t)
	q.close()
	clear(q.mons)
	open := func(i int, alone bool) *Monitor {
		q.opts[i].Peer.Alone = alone
		m, err := Open(t.Context(), q.opts[i])
		if err != nil {
			t.Fatalf("monitor %d: %v", i, err)
		}
		return m
	}
	must(t, open(0, true).Close())
	q.mons[1] = open(1, true)
	q.mons[0] = open(0, false)
	// The replay is usually faster than the response, so check that there is none.
	if snapshots, _ := filepath.Glob(filepath.Join(q.opts[0].Dir, "member/snap/*.snap")); len(snapshots) == 0 {
		t.Error("the monitor has no snapshot, and replays the additions of its former peers")
	}
}
