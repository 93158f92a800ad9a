package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestScrubResumesAfterKill kills an OSD during a scrub, which a frozen peer holds up.
func TestScrubResumesAfterKill(t *testing.T) {
	harness.Long(t)
	c := harness.StartCluster(t)
	type state struct {
		State          string
		Started, Ended time.Time
	}
	status := func() state {
		var states []state
		if err := json.Unmarshal([]byte(harness.Run(t, "scrub", "--status", "--format", "json", "--conf", c.Conf, "0")), &states); err != nil || len(states) != 1 {
			t.Fatalf("scrub --status: %+v, %v", states, err)
		}
		return states[0]
	}
	harness.Run(t, "set", "noscrub", "--conf", c.Conf) // only the commands below scrub
	c.OSDs[2].Freeze()
	command := harness.Daemon(t, exec.Command(harness.Binary(t), "scrub", "--conf", c.Conf, "0"))
	var before state
	command.Await("the scrub runs", func() bool { before = status(); return before.State == "running" })
	c.OSDs[0].Kill()
	c.OSDs[2].Kill()
	if err := command.Wait(); err == nil || !strings.Contains(command.Log(), "--resume") {
		t.Errorf("an interrupted scrub ended with %v:\n%s", err, command.Log())
	}

	harness.Daemon(t, exec.Command(harness.Binary(t), c.OSDs[0].Cmd.Args[1:4]...))
	harness.Eventually(t, "the scrub is interrupted", func() bool { return status().State == "interrupted" })
	if after := status(); !after.Started.Equal(before.Started) || !after.Ended.IsZero() {
		t.Errorf("before the kill: %+v, after it: %+v", before, after)
	}
	var out string
	harness.Eventually(t, "the scrub resumes", func() bool {
		b, err := exec.Command(harness.Binary(t), "scrub", "--resume", "--conf", c.Conf, "0").Output()
		out = string(b)
		var exit *exec.ExitError
		if err == nil {
			t.Fatalf("a scrub without osd.2 succeeds:\n%s", out)
		}
		return errors.As(err, &exit) && exit.ExitCode() == 1 && bytes.Contains(exit.Stderr, []byte(scrubIncomplete))
	})
	if !strings.Contains(out, "INCOMPLETE osd.0") {
		t.Errorf("a scrub without osd.2 says:\n%s", out)
	}
	harness.Eventually(t, "the scrub has ended", func() bool { s := status(); return s.State == "idle" && !s.Ended.IsZero() })
}

// TestScrubResumesOnSingleNode continues from a saved position in the middle of the chunks.
func TestScrubResumesOnSingleNode(t *testing.T) {
	const files = 6
	n := harness.Start(t, harness.Options{})
	var middle os.FileInfo
	for i := range files {
		f, err := os.Create(filepath.Join(n.Mount, fmt.Sprint("f", i)))
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Write(bytes.Repeat([]byte{byte(i + 1)}, 100<<10))
		if i == files/2 && err == nil {
			middle, err = f.Stat()
		}
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	n.Kill9()
	// The count of 100 shows that the result builds on this position.
	position := fmt.Sprintf(`{"unfinished":{"started":%q,"after":{"Ino":%d},"chunks":100,"total":103}}`,
		time.Now().Format(time.RFC3339), middle.Sys().(*syscall.Stat_t).Ino)
	saved := filepath.Join(n.Data, "osd.0/scrub.json")
	if err := os.WriteFile(saved, []byte(position), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Restart()
	var result struct {
		Ended  time.Time
		Chunks int
	}
	harness.Eventually(t, "the scrub finishes by itself", func() bool {
		b, err := os.ReadFile(saved)
		return err == nil && json.Unmarshal(b, &result) == nil && !result.Ended.IsZero()
	})
	if result.Chunks != 100+files/2 {
		t.Errorf("the resumed scrub verified %d chunks, want %d", result.Chunks, 100+files/2)
	}
	if out := harness.Run(t, "scrub", "--status", "--data", n.Data); !strings.Contains(out, "idle") {
		t.Errorf("scrub --status says:\n%s", out)
	}
	if out := harness.Run(t, "scrub", "--resume", "--data", n.Data); !slices.Contains(strings.Fields(out), fmt.Sprint(files)) {
		t.Errorf("with no unfinished scrub, scrub --resume must verify all %d chunks:\n%s", files, out)
	}
}
