package job

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

type result struct {
	Removal struct{ Existed bool } `json:"removal"`
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir string) *Runner[result] {
	t.Helper()
	r, err := Open[result](t.Context(), dir, slog.New(slog.DiscardHandler))
	check(t, err)
	t.Cleanup(r.Close)
	return r
}

func untilStopped(ctx context.Context, _ Run) (result, error) {
	<-ctx.Done()
	return result{}, ctx.Err()
}

func TestJobsFixture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // its clock starts at the time of the fixture
		dir := t.TempDir()
		check(t, os.CopyFS(dir, os.DirFS("testdata/jobs-1")))
		partial := filepath.Join(dir, "KILLED", "export.zip")
		check(t, os.WriteFile(partial, nil, 0o600))
		r := open(t, dir)
		jobs := r.List("hash")
		if len(jobs) != 2 || jobs[0].State != Interrupted || jobs[1].State != Done || !jobs[1].Result.Removal.Existed {
			t.Errorf("the jobs are %+v", jobs)
		}
		if _, err := os.Stat(partial); err == nil {
			t.Error("the file of an interrupted job stays")
		}
		time.Sleep(Lifetime + 2*time.Minute)
		if left, err := os.ReadDir(dir); len(left) > 0 || err != nil || len(r.List("hash")) > 0 {
			t.Errorf("old jobs stay: %v, %v", left, err)
		}
	})
}

func TestNewerRecordIsRefused(t *testing.T) {
	dir := t.TempDir()
	check(t, os.Mkdir(dir+"/NEW", 0o700))
	check(t, os.WriteFile(dir+"/NEW/"+recordFile, []byte(`{"format":2}`), 0o600))
	if _, err := Open[result](t.Context(), dir, slog.New(slog.DiscardHandler)); !errors.Is(err, fault.Newer) {
		t.Errorf("got %v", err)
	}
}

func TestLimitsAndInterruption(t *testing.T) {
	dir := t.TempDir()
	r := open(t, dir)
	spec := Spec{Kind: "restore", Account: "a/x", Owner: "anna", Changes: true, Request: []int{1}}
	first, err := r.Start(spec, untilStopped)
	check(t, err)
	if again, err := r.Start(spec, untilStopped); err != nil || again.ID != first.ID {
		t.Errorf("a repetition is the job %q, %v", again.ID, err)
	}
	if _, err := r.Start(Spec{Account: "a/x", Owner: "ben", Changes: true}, untilStopped); !errors.Is(err, ErrBusy) {
		t.Errorf("a second change of the account: %v", err)
	}
	for i := 1; i <= maxPerOwner; i++ {
		if _, err := r.Start(Spec{Account: "a/x", Owner: "anna", Request: i}, untilStopped); errors.Is(err, ErrTooMany) != (i == maxPerOwner) {
			t.Errorf("after %d jobs: %v", i, err)
		}
	}
	if _, err := r.Await(t.Context(), "ben", first.ID, 0); !errors.Is(err, objstore.NotFound) || r.Remove("anna", first.ID) == nil {
		t.Errorf("another owner sees the job (%v), or a running job was removed", err)
	}
	r.Close()
	if j, err := open(t, dir).Await(t.Context(), "anna", first.ID, time.Hour); err != nil || j.State != Interrupted {
		t.Errorf("after a restart, the job is %+v, %v", j, err)
	}
}
