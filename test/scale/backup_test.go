//go:build scale

package scale

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

var backupMessages = flag.Int("backup-messages", 30_000, "messages in the small store of TestBackupScale")

const (
	backupAccounts   = 100  // in the small store; as many receive one message before each backup
	restoredMessages = 1000 // in one further account
	restoredAccount  = "example.org/restored"
	maxRatio         = 2
)

// commandCost is what one command uses, together with the store's process if that takes part.
type commandCost struct {
	seconds, cpuSeconds float64
	read, memory        float64 // bytes from read calls, and the peak of anonymous memory
	added               float64 // bytes of a backup
}

// backedUpNode is a single-node store with a backup directory.
type backedUpNode struct {
	*harness.Node
	t                 *testing.T
	accounts          int
	keyFile, location string
	bodies            []byte
}

// TestBackupScale compares a second backup and the restore of an account in two
// single-node stores. It fails if bytes or memory differ by more than maxRatio.
func TestBackupScale(t *testing.T) {
	if *backupMessages < 1 || *backupMessages%backupAccounts != 0 || *factor < 1 || *rounds < 1 {
		t.Fatalf("all sizes must be positive, and -backup-messages must be a multiple of %d", backupAccounts)
	}
	nodes := [2]*backedUpNode{loadNode(t, backupAccounts), loadNode(t, backupAccounts**factor)}
	b := bench{t: t}
	defer func() { fmt.Print("\n| Measurement | Small | Large | Ratio |\n|---|--:|--:|--:|\n", b.table, "\n") }()
	b.row("Messages", "%.0f", func(i int) float64 { return float64(nodes[i].accounts / backupAccounts * *backupMessages) })
	var first [2]commandCost
	for i, n := range nodes {
		first[i] = n.backUp()
		n.Term() // the load and the first backup must not count as memory, or fill caches
		n.Restart()
	}
	b.row("First backup: time, s", "%.2f", func(i int) float64 { return first[i].seconds })
	b.row("First backup: uploaded, MiB", "%.2f", func(i int) float64 { return first[i].added / mib })
	var backups, restores [2][]commandCost
	for round := range *rounds {
		for i, n := range nodes {
			n.deliverRound(round)
			backups[i], restores[i] = append(backups[i], n.backUp()), append(restores[i], n.restore())
		}
	}
	b.costRows("Next backup", backups)
	b.costRows("Account restore", restores)
}

// costRows reports the medians of the rounds.
func (b *bench) costRows(name string, costs [2][]commandCost) {
	for _, m := range []struct {
		name    string
		limited bool
		of      func(commandCost) float64
	}{
		{"time, s", false, func(c commandCost) float64 { return c.seconds }},
		{"CPU, s", false, func(c commandCost) float64 { return c.cpuSeconds }},
		{"read, MiB", true, func(c commandCost) float64 { return c.read / mib }},
		{"uploaded, MiB", true, func(c commandCost) float64 { return c.added / mib }},
		{"peak memory, MiB", true, func(c commandCost) float64 { return c.memory / mib }},
	} {
		var median pair[float64]
		for i, rounds := range costs {
			var values []float64
			for _, c := range rounds {
				values = append(values, m.of(c))
			}
			slices.Sort(values)
			median[i] = values[len(values)/2]
		}
		if median == (pair[float64]{}) { // a restore uploads nothing
			continue
		}
		b.row(name+": "+m.name, "%.2f", func(i int) float64 { return median[i] })
		if m.limited && median[1] > maxRatio*median[0] {
			b.t.Errorf("%s: %s grows from %.2f to %.2f", name, m.name, median[0], median[1])
		}
	}
}

func loadNode(t *testing.T, accounts int) *backedUpNode {
	n := &backedUpNode{t: t, accounts: accounts, keyFile: filepath.Join(t.TempDir(), "keys"), location: t.TempDir(), bodies: body(8 << 20)}
	harness.Run(t, "key", "create", "--key-file", n.keyFile)
	n.Node = harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	perAccount := *backupMessages / backupAccounts
	check(t, n.store(restoredAccount, 0, restoredMessages))
	check(t, inParallel(t.Context(), workers, func(worker int) (err error) {
		for a := worker; a < accounts && err == nil; a += workers {
			err = n.store(filepath.Join(domainName(a), accountName(a)), a*perAccount, perAccount)
		}
		return err
	}))
	return n
}

// store adds messages to an account.
func (n *backedUpNode) store(account string, first, count int) error {
	dir := filepath.Join(n.Mount, account, "Maildir", "cur")
	err := os.MkdirAll(dir, 0o700)
	for m := first; m < first+count && err == nil; m++ {
		off := m * 104729 % (len(n.bodies) - largeBodySize) // equal bodies would compress
		err = os.WriteFile(filepath.Join(dir, messageName(m)), n.bodies[off:off+bodySize(m)], 0o600)
	}
	return err
}

// deliverRound adds one message to each of backupAccounts accounts that are spread over the store.
func (n *backedUpNode) deliverRound(round int) {
	const firstNew = 1 << 30
	step := n.accounts / backupAccounts
	for i := range backupAccounts {
		a := i*step + round%step
		check(n.t, n.store(filepath.Join(domainName(a), accountName(a)), firstNew+round*backupAccounts+i, 1))
	}
}

func (n *backedUpNode) backUp() commandCost {
	node := n.Process()
	before, err := proc(n.t, node).IO()
	check(n.t, err)
	cpu := cpuOf(n.t, node)
	cost, out := n.run([]procfs.Proc{proc(n.t, node)}, "backup", "--data", n.Data, "--to", n.location, "--retention", "1d", "--format", "json")
	after, err := proc(n.t, node).IO()
	check(n.t, err)
	var report struct {
		Added float64 `json:"added_bytes"`
	}
	check(n.t, json.Unmarshal(out, &report))
	cost.cpuSeconds += (cpuOf(n.t, node) - cpu).Seconds()
	cost.read, cost.added = cost.read+float64(after.RChar-before.RChar), report.Added
	return cost
}

func (n *backedUpNode) restore() commandCost {
	to := n.t.TempDir()
	cost, _ := n.run(nil, "rebuild", "--from", n.location, "--account", restoredAccount, "--to", to)
	files, err := os.ReadDir(filepath.Join(to, "Maildir", "cur"))
	if check(n.t, err); len(files) != restoredMessages {
		n.t.Fatalf("restored %d messages, want %d", len(files), restoredMessages)
	}
	return cost
}

// run measures a command. Its memory includes that of the other processes.
func (n *backedUpNode) run(others []procfs.Proc, args ...string) (cost commandCost, stdout []byte) {
	var out, log bytes.Buffer
	cmd := exec.Command(harness.Binary(n.t), append(args, "--key-file", n.keyFile)...)
	cmd.Stdout, cmd.Stderr = &out, &log
	start := time.Now()
	check(n.t, cmd.Start())
	self, err := procfs.NewProc(cmd.Process.Pid)
	check(n.t, err)
	for info := (unix.Siginfo{}); info.Signo == 0; time.Sleep(5 * time.Millisecond) {
		var memory uint64
		for _, p := range append([]procfs.Proc{self}, others...) {
			status, err := p.NewStatus()
			check(n.t, err)
			memory += status.RssAnon
		}
		cost.memory = max(cost.memory, float64(memory))
		// WNOWAIT leaves the counters of the process readable.
		check(n.t, unix.Waitid(unix.P_PID, self.PID, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil))
	}
	cost.seconds = time.Since(start).Seconds()
	io, err := self.IO()
	check(n.t, err)
	if err := cmd.Wait(); err != nil {
		n.t.Fatalf("%s: %v\n%s", args[0], err, &log)
	}
	cost.read, cost.cpuSeconds = float64(io.RChar), (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
	return cost, out.Bytes()
}
