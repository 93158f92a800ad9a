package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"pillarbox/test/harness"
)

// lastRun returns the output since the last start.
func (d *daemon) lastRun() string {
	log := d.Log()
	return log[min(d.earlierLog, len(log)):]
}

// failed reports whether the daemon has exited with an error of its own, and not by a signal.
func (d *daemon) failed() bool { return d.Exited() && d.Cmd.ProcessState.ExitCode() > 0 }

// keepLog copies the output of all runs of a daemon to a file that outlasts the test.
func (c *cluster) keepLog(d *daemon) {
	root, err := harness.Root()
	succeeds(c.t, err)
	name := fmt.Sprintf("%s-%d-%s.log", strings.ReplaceAll(c.t.Name(), "/", "-"), os.Getpid(), d.name)
	path := filepath.Join(root, "bin", "faults", name)
	succeeds(c.t, os.MkdirAll(filepath.Dir(path), 0o755))
	succeeds(c.t, os.WriteFile(path, []byte(d.Log()), 0o644))
	c.t.Logf("%s has ended with %v; its whole log is in %s", d.name, d.Cmd.ProcessState, path)
}
