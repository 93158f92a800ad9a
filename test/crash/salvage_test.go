package crash

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func runForCode(t *testing.T, args ...string) (output string, code int) {
	t.Helper()
	cmd := exec.Command(harness.Binary(t), args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// TestDatabaseDamagedWhileRunning damages a database file of a running store. Each read
// is right or fails, and after fsck --repair each message is right or reported.
func TestDatabaseDamagedWhileRunning(t *testing.T) {
	seed := harness.Seed(t)
	s := newSpecimen(t, rand.New(rand.NewPCG(seed, 0)))
	patterns := []string{"*.sst", "*.sst", "*.mem", "MANIFEST", "*.sst", "KEYREGISTRY", "*.vlog"}
	for trial := range harness.Scale(4, len(patterns)*harness.Soak(1, 5)) {
		pattern := patterns[trial%len(patterns)]
		t.Run(fmt.Sprintf("%s/%d", pattern, trial), func(t *testing.T) {
			s.runningTrial(t, rand.New(rand.NewPCG(seed, uint64(1+trial))), pattern)
		})
	}
}

func (s *specimen) runningTrial(t *testing.T, r *rand.Rand, pattern string) {
	data := filepath.Join(t.TempDir(), "data")
	s.copyTo(t, data)
	a, serves := tryUp(t, data)
	if !serves {
		t.Fatal("the intact store does not start")
	}
	if pattern == "*.mem" {
		harness.Run(t, "scrub", "--data", data)
		harness.Eventually(t, "a flush", func() bool { return diskUsage(t, filepath.Join(data, "osd.0/db/*.mem")) > 4096 })
	}
	files, err := filepath.Glob(filepath.Join(data, "osd.0/db", pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("no file %s: %v", pattern, err)
	}
	file := files[r.IntN(len(files))]
	t.Log(harness.Damage(t, r, file))
	for path, sum := range s.kept.files {
		body, err := os.ReadFile(filepath.Join(a.mount, path))
		if err == nil && sha256.Sum256(body) != sum || err != nil && !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EIO) {
			t.Fatalf("%s has %d bytes that are wrong, or is missing: %v", path, len(body), err)
		}
	}
	if pattern == "*.sst" || pattern == "MANIFEST" {
		if out, code := runForCode(t, "scrub", "--data", data); code != exitDamaged || !strings.Contains(out, file) {
			t.Fatalf("scrub exits with %d:\n%s", code, out)
		}
		harness.Eventually(t, "health names the file", func() bool {
			out, _ := runForCode(t, "health", "detail", "--data", data)
			return strings.Contains(out, "OSD_FAILED") && strings.Contains(out, file)
		})
		if err := os.Mkdir(filepath.Join(a.mount, "example.net"), 0o700); !errors.Is(err, unix.EAGAIN) {
			t.Errorf("a change returns %v, want an error that defers mail", err)
		}
	}
	a.noPanic(t)
	a.stop()
	s.repairAndCheck(t, data)
}

// repairAndCheck returns the report of fsck --repair.
func (s *specimen) repairAndCheck(t *testing.T, data string) string {
	t.Helper()
	report, code := runForCode(t, "fsck", "--repair", "--data", data)
	if code != 0 && code != 1 && code != 4 {
		t.Fatalf("fsck --repair exits with %d:\n%.3000s", code, report)
	}
	if out, code := runForCode(t, "fsck", "--data", data); code != 0 {
		t.Errorf("a second fsck exits with %d:\n%.3000s\nafter:\n%.3000s", code, out, report)
	}
	a, serves := tryUp(t, data)
	if !serves {
		t.Fatalf("the repaired store does not start:\n%.3000s", report)
	}
	missing := 0
	for path, sum := range s.kept.files {
		body, err := os.ReadFile(filepath.Join(a.mount, path))
		if err == nil && sha256.Sum256(body) != sum {
			t.Errorf("%s has wrong bytes", path)
		}
		if err == nil {
			continue
		}
		missing++
		account, _, _ := strings.Cut(path, "/Maildir")
		if code != 4 || !strings.Contains(report, account) && !strings.Contains(report, "volume 0: lost records") {
			t.Fatalf("fsck exits with %d and does not report %v:\n%.3000s", code, err, report)
		}
	}
	t.Logf("fsck exits with %d; %d of %d messages are missing", code, missing, len(s.kept.files))
	if err := newKept().deliver(a.mount, makeMaildirs(t, a.mount)[0], "after", []byte("after the repair")); err != nil {
		t.Error(err)
	}
	if out, _ := runForCode(t, "health", "detail", "--data", data); strings.Contains(out, "OSD_DATABASE_REPLACED") != strings.Contains(report, "was salvaged") {
		t.Errorf("health says:\n%s\nafter:\n%.3000s", out, report)
	}
	a.stop()
	return report
}

// TestSalvageLosesNoBody damages each part of a table in turn. Every message is then in
// the store under some name, or among the bodies that the repair has saved.
func TestSalvageLosesNoBody(t *testing.T) {
	n := harness.Start(t, harness.Options{})
	s, r := &specimen{data: n.Data, kept: newKept()}, harness.Rand(t)
	dirs := makeMaildirs(t, n.Mount)
	for i := range 200 {
		if err := s.kept.deliver(n.Mount, dirs[i%len(dirs)], fmt.Sprint("m", i), harness.Incompressible(byte(i), 600+r.IntN(3000)+i%10/9*100_000)); err != nil {
			t.Fatal(err)
		}
	}
	n.Term()
	parts := harness.Scale(4, harness.Soak[int64](12, 24))
	for part := range parts {
		data := filepath.Join(t.TempDir(), "data")
		s.copyTo(t, data)
		table := filepath.Join(data, "osd.0/db/000001.sst")
		info, err := os.Stat(table)
		if err == nil {
			err = writeAt(table, []byte("damage"), int(20+info.Size()*part/parts))
		}
		if err != nil {
			t.Fatal(err)
		}
		if out, code := runForCode(t, "fsck", "--data", data); code != 8 || !strings.Contains(out, "--repair") {
			t.Errorf("fsck exits with %d:\n%s", code, out)
		}
		report := s.repairAndCheck(t, data)
		a, _ := tryUp(t, data)
		found := sumsBelow(t, a.mount, filepath.Join(data, "osd.0/damaged-1/bodies"))
		a.stop()
		for path, sum := range s.kept.files {
			if !found[sum] {
				t.Fatalf("after damage in part %d, the body of %s is nowhere:\n%.3000s", part, path, report)
			}
		}
	}
}

func sumsBelow(t *testing.T, dirs ...string) map[[sha256.Size]byte]bool {
	t.Helper()
	found := map[[sha256.Size]byte]bool{}
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			body, err := os.ReadFile(path)
			found[sha256.Sum256(body)] = true
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return found
}
