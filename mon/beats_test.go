package mon

import (
	"errors"
	"testing"

	"pillarbox/mon/internal/expiring"
	"pillarbox/test/harness"
)

func beating(t *testing.T, m *Monitor, osd int, run string) *Beats {
	t.Helper()
	b, err := m.BeginBeats(t.Context(), osd)
	must(t, err)
	must(t, b.Beat(t.Context(), Report{Run: run}))
	return b
}

// reportedRun returns "" if an OSD has no report.
func reportedRun(t *testing.T, m *Monitor, osd int) string {
	t.Helper()
	reports, err := m.reports(t.Context())
	must(t, err)
	return reports[osd].Run
}

func TestReportsExpireSeparately(t *testing.T) {
	m := open(t, t.TempDir())
	silent, running := beating(t, m, 0, "silent"), beating(t, m, 1, "running")
	harness.Eventually(t, "the report of the silent OSD expires", func() bool {
		must(t, running.Renew(t.Context()))
		return reportedRun(t, m, 0) == ""
	})
	if reportedRun(t, m, 1) != "running" {
		t.Error("the report of the running OSD has expired too")
	}
	if err := silent.Beat(t.Context(), Report{Run: "late"}); !errors.Is(err, expiring.ErrExpired) {
		t.Errorf("a late report gives %v", err)
	}
}

func TestReportsReturnAfterLostLease(t *testing.T) {
	m := open(t, t.TempDir())
	b := beating(t, m, 0, "running")
	leases, err := m.client.Leases(t.Context())
	if err != nil || len(leases.Leases) != 1 {
		t.Fatalf("want one lease: %v, %v", leases, err)
	}
	_, err = m.client.Revoke(t.Context(), leases.Leases[0].ID)
	must(t, err)
	harness.Eventually(t, "the report returns", func() bool {
		must(t, b.Renew(t.Context()))
		return reportedRun(t, m, 0) == "running"
	})
}

func TestEndedConnectionLeavesNewerReport(t *testing.T) {
	q := newQuorum(t)
	for osd, next := range q.mons[:2] { // the same monitor, and another
		first, second := beating(t, q.mons[0], osd, "first"), beating(t, next, osd, "second")
		if first.End(t.Context()); reportedRun(t, next, osd) != "second" {
			t.Errorf("osd.%d: the end of the first connection has removed the report of the second", osd)
		}
		if second.End(t.Context()); reportedRun(t, next, osd) != "" {
			t.Errorf("osd.%d: the report outlasts its connection", osd)
		}
	}
}

func TestRepeatedBootNeedsNoEpoch(t *testing.T) {
	m, before := openWithOSDs(t, 2)
	o := before.OSDs[1]
	o.Starts, o.Run = 1, "first"
	for range 2 {
		cm, err := m.Boot(t.Context(), o)
		if must(t, err); cm.Epoch != before.Epoch+1 {
			t.Fatalf("epoch %d, want %d", cm.Epoch, before.Epoch+1)
		}
	}
}
