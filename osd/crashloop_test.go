package osd

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pillarbox/internal/core/simhook"
	"pillarbox/osd/dbdir"
	"pillarbox/test/harness"
)

// An OSD dies again and again before its first periodic flush.
func TestCrashLoopReleasesLog(t *testing.T) {
	const crashes = 17
	dir := t.TempDir()
	t.Cleanup(simhook.Register(dir, simhook.Limits{FlushEvery: time.Hour}).Unregister)
	o := open(t, dir)
	root := initVolume(t, o, 1)
	for i := range crashes {
		deliver(t, o, root, fmt.Sprint(i), message(i))
		crash(t, o)
		o = open(t, dir)
	}
	harness.Eventually(t, "the log is released", func() bool {
		segments, err := os.ReadDir(filepath.Join(dir, dbdir.WAL))
		return err == nil && len(segments) < crashes/2
	})
	checkMail(t, o, root, crashes)
}
