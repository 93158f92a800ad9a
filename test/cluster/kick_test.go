package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"pillarbox/test/harness"
)

// The shell stands for a delivery agent. It runs each line of its input itself, and prints the status.
const namedShell = `printf dovecot-lda >/proc/$$/comm; while read -r line; do eval "$line"; echo $?; done`

func TestKickedAgentChangesNothing(t *testing.T) {
	c := newCluster(t, 3)
	pointA, _ := c.mount("a")
	pointB, _ := c.mount("b")
	a, b := pointA+lockedHome, pointB+lockedHome
	succeeds(t, errors.Join(os.MkdirAll(a, 0o755), os.Mkdir(a+"../bob", 0o755), writeSynced(a+"dovecot.index.log", "")))
	agent := exec.CommandContext(t.Context(), "bash", "-c", namedShell)
	agent.Dir = a
	in, errIn := agent.StdinPipe()
	out, errOut := agent.StdoutPipe()
	succeeds(t, errors.Join(errIn, errOut, agent.Start()))
	defer func() { succeeds(t, errors.Join(in.Close(), agent.Wait())) }()
	writes := func(name string) bool {
		var status int
		_, errIn := io.WriteString(in, "echo 1 >>"+name+"\n")
		_, errOut := fmt.Fscan(out, &status)
		succeeds(t, errors.Join(errIn, errOut))
		return status == 0
	}
	if !writes("dovecot-uidlist.lock") || !writes("dovecot-uidlist") || !writes("dovecot.index.log") {
		t.Fatal("the agent cannot write under its lock")
	}
	succeeds(t, os.Remove(b+"dovecot-uidlist.lock"))
	harness.Eventually(t, "the agent has lost its lock", func() bool { return !writes("dovecot-uidlist") })
	for name, want := range map[string]bool{"dovecot.index.log": false, "dovecot-uidlist.lock": false, "../bob/dovecot.index.log": true} {
		if writes(name) != want {
			t.Errorf("the agent writes %s: %t", name, !want)
		}
	}
	if _, err := os.Stat(b + "dovecot-uidlist.lock"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the agent has left a lock, for which others would wait: %v", err)
	}
	succeeds(t, writeSynced(a+"dovecot.index.log", "from another process"))
}
