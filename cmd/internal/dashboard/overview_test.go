package dashboard

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

var testTime = time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)

// statusWith has one OSD of 1000 bytes for each amount of used space.
func statusWith(used ...uint64) *monapi.Status {
	st := &monapi.Status{Health: monapi.HealthOK, Ratios: objstore.Ratios{}.Used()}
	for i, n := range used {
		st.OSDs = append(st.OSDs, monapi.OSDStatus{OSDInfo: objstore.OSDInfo{ID: i, Up: true, In: true}, Report: &monapi.Report{Total: 1000, Free: 1000 - n}})
	}
	return st
}

func TestHealthIsNeverOKWhenUnknown(t *testing.T) {
	failed := errors.New("timeout")
	warning := &monapi.Status{Checks: []monapi.HealthCheck{{Code: "OSD_DOWN", Severity: monapi.HealthWarn}}}
	for name, c := range map[string]struct {
		reading
		want tone
	}{
		"healthy":               {reading{status: statusWith(1)}, toneOK},
		"no reading":            {reading{}, toneUnknown},
		"no monitor":            {reading{statusErr: failed}, toneUnknown},
		"no mount":              {reading{status: statusWith(1), mountErr: failed}, toneUnknown},
		"warning":               {reading{status: warning}, toneWarn},
		"warning, no mount":     {reading{status: warning, mountErr: failed}, toneUnknown},
		"error of the mount":    {reading{status: statusWith(1), mountChecks: []monapi.HealthCheck{{Code: "KEY_MISSING", Severity: monapi.HealthErr}}}, toneError},
		"code of a new release": {reading{status: &monapi.Status{Checks: []monapi.HealthCheck{{Code: "NEW", Severity: "NEW"}}}}, toneError},
	} {
		h := healthOf(&c.reading, false)
		if h.Tone != c.want || slices.ContainsFunc(h.Problems, func(p problem) bool { return p.Remedy == "" }) {
			t.Errorf("%s: %+v, want %s with remedies", name, h, c.want)
		}
	}
	p := &poller{interval: 5 * time.Second}
	p.latest.Store(&snapshot{reading: reading{time: testTime, status: statusWith(1)}})
	for age, want := range map[time.Duration]tone{10 * time.Second: toneOK, 21 * time.Second: toneUnknown} {
		if got := healthOf(&p.current(testTime.Add(age)).reading, false).Tone; got != want {
			t.Errorf("a reading that is %v old: %s, want %s", age, got, want)
		}
	}
}

func TestGrowthForecast(t *testing.T) {
	at := func(daysAgo float64, used uint64, osds int) monapi.SpaceSample {
		return monapi.SpaceSample{Time: testTime.Add(-time.Duration(daysAgo * float64(day))), Used: used, OSDs: osds}
	}
	steady := []monapi.SpaceSample{at(2, 830, 2), at(0, 850, 2)}
	down := statusWith(425, 425)
	down.OSDs[1].Report = nil
	for _, c := range []struct {
		status  *monapi.Status
		samples []monapi.SpaceSample
		want    string
	}{
		{statusWith(425, 425), nil, "Not enough data"},
		{statusWith(425, 425), []monapi.SpaceSample{at(0.9, 1, 2), at(0, 850, 2)}, "Not enough data"},
		{statusWith(425, 425), []monapi.SpaceSample{at(20, 1, 2), at(10, 850, 2)}, "Not enough data"},
		{statusWith(425, 425), []monapi.SpaceSample{at(2, 900, 2), at(0, 850, 2)}, "Not growing"},
		{statusWith(425, 425), steady, "In 3 months"},
		{statusWith(680, 170), steady, "In 21 days"}, // the fuller OSD decides
		{statusWith(425, 425), []monapi.SpaceSample{at(3, 10, 1), at(2, 830, 2), at(0, 850, 2)}, "In 3 months"},
		{statusWith(425, 425), []monapi.SpaceSample{at(400, 849, 2), at(0, 850, 2)}, "In over 5 years"},
		{statusWith(860, 10), nil, "Now"},
		{down, steady, "Unknown"},
	} {
		if got := growthCard(&snapshot{reading: reading{status: c.status}, usage: c.samples}, testTime); got.Value != c.want {
			t.Errorf("%v: %+v, want %q", c.samples, got, c.want)
		}
	}
}

func TestHistoryFile(t *testing.T) {
	file, log := filepath.Join(t.TempDir(), "history.json"), slog.New(slog.DiscardHandler)
	open := func(content string) (*history, error) {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return openHistory(file, log)
	}
	fixture, err := os.ReadFile("testdata/history-1.json")
	if err != nil {
		t.Fatal(err)
	}
	h, err := open(string(fixture))
	if err != nil {
		t.Fatal(err)
	}
	for _, failure := range []error{objstore.Unavailable, nil} {
		h.read = time.Time{}
		err := h.refresh(t.Context(), func(_ context.Context, words []string, options map[string]string, reply any) error {
			if r, ok := monapi.GrowthRecord.Recognize(words, options); ok && failure == nil {
				*reply.(*monapi.Growth) = monapi.Growth{Samples: r.Samples}
			}
			return failure
		})
		if _, gone := os.Stat(file); !errors.Is(err, failure) || (gone == nil) == (failure == nil) || len(h.samples) != 2 || h.samples[1].Used != 1500 {
			t.Fatalf("with %v: %+v, %v, %v", failure, h, err, gone)
		}
	}
	if _, err := open(`{"format": 2, "samples": "other"}`); !errors.Is(err, fault.Newer) {
		t.Errorf("a newer format: %v", err)
	}
	h, err = open(string(fixture[:40]))
	if _, kept := os.Stat(file + ".damaged"); err != nil || kept != nil || len(h.samples) != 0 {
		t.Errorf("a damaged file: %+v, %v, %v", h, err, kept)
	}
}

func TestRecoveryProgress(t *testing.T) {
	snap := &snapshot{}
	for i, step := range []struct {
		missing uint64
		want    string
	}{{0, "Idle"}, {40, "0% done"}, {10, "75% done 10 chunks to go, at 1.0 KiB/s."}, {0, "Idle"}, {4, "0% done"}} {
		st := statusWith(1)
		st.OSDs[0].Report.Missing, st.OSDs[0].Report.Moved = step.missing, uint64(i)*1024
		snap = snap.advance(&reading{time: testTime.Add(time.Duration(i) * time.Second), status: st})
		if c := recoveryCard(snap); !strings.HasPrefix(c.Value+" "+c.Lines[0], step.want) {
			t.Errorf("step %d: %+v, want %q", i, c, step.want)
		}
	}
}

func TestBackupCardFollowsMaxAge(t *testing.T) {
	weekly := &monapi.Status{Backup: &monapi.BackupStatus{BackupPolicy: monapi.BackupPolicy{MaxAgeSeconds: 8 * 86400}}}
	r := reading{time: testTime, status: weekly, backup: &adminapi.BackupReport{Time: testTime.Add(-3 * day)}}
	if got := backupCard(&snapshot{reading: r}, testTime); got.Tone != "" {
		t.Errorf("a backup within the maximum age has the tone %q", got.Tone)
	}
}

func TestBackupAge(t *testing.T) {
	for _, c := range []struct {
		backup *adminapi.BackupReport
		value  string
		tone   tone
	}{
		{nil, "Unknown", toneUnknown},
		{&adminapi.BackupReport{Time: testTime.Add(-5 * time.Hour)}, "5 hours ago", ""},
		{&adminapi.BackupReport{Time: testTime.Add(-3 * day)}, "3 days ago", toneWarn},
		{&adminapi.BackupReport{Time: testTime, Unreadable: 1}, "Just now", toneError},
	} {
		if got := backupCard(&snapshot{reading: reading{time: testTime, status: &monapi.Status{}, backup: c.backup}}, testTime); got.Value != c.value || got.Tone != c.tone {
			t.Errorf("%+v, want %q in tone %q", got, c.value, c.tone)
		}
	}
}

func TestStandbyCard(t *testing.T) {
	st := statusWith(1)
	if cards := append(siteCards(nil), siteCards(st)...); len(cards) > 0 {
		t.Errorf("without a second site: %+v", cards)
	}
	st.Site = &monapi.SiteStatus{Role: objstore.SitePrimary}
	if c := siteCards(st)[0]; c.Tone != toneUnknown {
		t.Errorf("before the first copy: %+v", c)
	}
	st.Site.LagSeconds, st.Checks = new(int64(90)), []monapi.HealthCheck{{Code: "STANDBY_BEHIND"}}
	if c := siteCards(st)[0]; c.Tone != toneWarn || c.Value != "1m30s" {
		t.Errorf("90 s behind: %+v", c)
	}
}

func TestBackupCardShowsFailure(t *testing.T) {
	st := &monapi.Status{Checks: []monapi.HealthCheck{{Code: "BACKUP_FAILED", Severity: monapi.HealthWarn, Summary: "the last backup job has failed"}}}
	r := reading{time: testTime, status: st, backup: &adminapi.BackupReport{Time: testTime.Add(-time.Hour)}}
	if got := backupCard(&snapshot{reading: r}, testTime); got.Tone != toneWarn || !slices.Contains(got.Lines, "The last backup job has failed.") {
		t.Errorf("after a failure: %+v", got)
	}
}

func TestBackupCardWithoutMonitors(t *testing.T) {
	failed := &monapi.Status{Checks: []monapi.HealthCheck{{Code: "BACKUP_FAILED", Severity: monapi.HealthWarn, Summary: "the last backup job has failed"}}}
	backup := &adminapi.BackupReport{Time: testTime.Add(-time.Hour)}
	for last, want := range map[*monapi.Status]tone{failed: toneWarn, {}: toneUnknown} {
		snap := new(snapshot).advance(&reading{time: testTime, status: last, backup: backup})
		for range 2 {
			snap = snap.advance(&reading{time: testTime, statusErr: objstore.Unavailable, backup: backup})
		}
		if got := backupCard(snap, testTime); got.Tone != want || slices.Contains(got.Lines, "The last backup job has failed.") != (last == failed) {
			t.Errorf("after the checks %v, the card is %+v", last.Checks, got)
		}
	}
}

func TestDomainsSeeOnlyTheVerdict(t *testing.T) {
	g := access.Grant{AccessToken: monapi.AccessToken{Role: monapi.RoleAdmin, Domains: []string{"a.example"}}}
	for code, want := range map[string]tone{"QUOTA_NEARFULL": toneOK, "OSD_DOWN": toneWarn} {
		st := &monapi.Status{Checks: []monapi.HealthCheck{{Code: code, Severity: monapi.HealthWarn, Detail: []string{"/b.example"}}}}
		if h := healthFor(g, reading{status: st}, false); h.Tone != want || len(h.Problems) > 0 || len(st.Checks) != 1 {
			t.Errorf("with %s, the health is %+v", code, h)
		}
	}
	if h := healthFor(g, reading{}, false); h.Tone != toneUnknown {
		t.Errorf("without a reading, the health is %+v", h)
	}
}
