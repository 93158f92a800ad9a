// Package harness is what all test suites share: the built program, background
// processes, ports, polling, seeds and test tiers, and ready-made single-node
// stores and clusters. A Node belongs to the goroutine of its test.
package harness

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

const fuseMagic = 0x65735546

// Options of Start. The zero value is a new store on temporary directories.
type Options struct {
	Args  []string // further arguments of `pillarbox up`
	Data  string   // data directory; a new temporary one if empty
	Mount string   // mount point; a new temporary one if empty
	Conf  string   // client credentials: mount that cluster instead of Data

	Binary string // the program; the current build if empty
}

// Node is a running `pillarbox up`.
type Node struct {
	Mount, Data string

	t    testing.TB
	bin  string
	args []string
	proc *Process
	log  string
}

// Start starts a node and waits until it serves.
func Start(t testing.TB, o Options) *Node {
	t.Helper()
	NeedRoot(t)
	n := &Node{t: t, Mount: o.Mount, Data: o.Data, log: filepath.Join(t.TempDir(), "log")}
	if n.bin = o.Binary; n.bin == "" {
		n.bin = Binary(t)
	}
	if n.Data == "" {
		n.Data = filepath.Join(t.TempDir(), "data")
	}
	if n.Mount == "" {
		n.Mount = t.TempDir()
	}
	store := []string{"up", "--data", n.Data}
	if o.Conf != "" {
		store = []string{"up", "--conf", o.Conf}
	}
	n.args = slices.Concat(store, o.Args, []string{n.Mount})
	t.Cleanup(n.cleanup)
	n.Restart()
	if o.Binary == "" { // a restored store skips UIDs through its mount before it is ready
		n.proc.Await("the mount is ready", func() bool { return strings.Contains(n.Log(), "msg=serving") })
	}
	return n
}

// Restart starts the program again after it ended.
func (n *Node) Restart() {
	n.t.Helper()
	n.proc = Spawn(n.t, exec.Command(n.bin, n.args...), n.log)
	n.proc.Await("the mount answers", func() bool { return Mounted(n.Mount) })
}

// Mounted reports whether a FUSE filesystem answers at a path.
func Mounted(path string) bool {
	var st unix.Statfs_t
	return unix.Statfs(path, &st) == nil && st.Type == fuseMagic
}

// Log is what the program has printed so far.
func (n *Node) Log() string { return n.proc.Log() }

// Process is the running program.
func (n *Node) Process() *Process { return n.proc }

// Kill9 kills the program, which leaves a dead mount.
func (n *Node) Kill9() {
	n.t.Helper()
	n.mustRun()
	n.proc.Kill()
}

// Term ends the program as Ctrl-C does; it must exit 0.
func (n *Node) Term() {
	n.t.Helper()
	n.mustRun()
	if err := n.proc.Stop(); err != nil {
		n.t.Fatalf("pillarbox up: %v\n%s", err, n.Log())
	}
}

func (n *Node) mustRun() {
	n.t.Helper()
	if n.proc.Exited() {
		n.t.Fatalf("pillarbox up exited unexpectedly: %v", n.proc.Cmd.ProcessState)
	}
}

// Unmount takes a dead mount away.
func (n *Node) Unmount() {
	for unix.Unmount(n.Mount, unix.MNT_DETACH) == nil {
	}
}

// Fsck checks the store, which must not be running, and fails the test if it
// finds anything.
func (n *Node) Fsck() {
	n.t.Helper()
	out, err := exec.Command(Binary(n.t), "fsck", "--data", n.Data).CombinedOutput()
	if err != nil {
		n.t.Errorf("fsck: %v\n%s", err, out)
	}
}

func (n *Node) cleanup() {
	if n.proc == nil {
		return
	}
	n.proc.Kill()
	n.Unmount()
	if n.t.Failed() {
		log := strings.TrimSpace(n.Log())
		n.t.Logf("pillarbox printed:\n%s", log[max(0, len(log)-8000):])
	}
}

// NoTrash turns a single-node store's trash off, so that a deletion frees space at once.
func NoTrash(t testing.TB, mount string) {
	t.Helper()
	Run(t, "trash", "set", "--yes", mount, "off")
}
