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

// lockingAgent writes a message under a lock, as mdbox does. It then runs the code from its input.
const lockingAgent = `
import fcntl, mmap, os, sys
os.write(os.open("/proc/self/comm", os.O_WRONLY), b"dovecot-lda")
mail = os.open("m.1", os.O_RDWR | os.O_CREAT)
fcntl.flock(mail, fcntl.LOCK_EX)
os.write(mail, b"message")
os.fsync(mail)
mapping = mmap.mmap(mail, 0, prot=mmap.PROT_READ)
print("locked", flush=True)
exec(sys.stdin.read())
`

// afterLostLock lets a lockingAgent run code after another host has taken its lock. It returns
// the account's path on that host, and how the agent has ended.
func afterLostLock(t *testing.T, code string) (home string, result error) {
	harness.Long(t)
	c := newCluster(t, 3)
	pointA, mountA := c.mount("a")
	pointB, _ := c.mount("b")
	a, b := pointA+lockedHome, pointB+lockedHome
	succeeds(t, errors.Join(os.MkdirAll(a, 0o755), writeSynced(a+"dovecot.map.index.log", "")))
	agent := exec.CommandContext(t.Context(), "python3", "-c", lockingAgent)
	agent.Dir = a
	in, errIn := agent.StdinPipe()
	out, errOut := agent.StdoutPipe()
	succeeds(t, errors.Join(errIn, errOut, agent.Start()))
	_, err := fmt.Fscanf(out, "locked\n")
	succeeds(t, err)

	mountA.Freeze()
	err = exec.CommandContext(t.Context(), "flock", "--wait", "60", b+"m.1", "true").Run()
	mountA.Thaw()
	succeeds(t, err)
	harness.Eventually(t, "the host works again", func() bool { return writeSynced(a+"other", "text") == nil })
	_, err = io.WriteString(in, code)
	succeeds(t, errors.Join(err, in.Close()))
	return b, agent.Wait()
}

// The other host may have indexed the message in a rebuild, and it would then appear twice.
func TestAgentCannotIndexMessageAfterLosingItsLock(t *testing.T) {
	home, result := afterLostLock(t, `
index = os.open("dovecot.map.index.log", os.O_WRONLY)
fcntl.lockf(index, fcntl.LOCK_EX)
os.write(index, b"entry")
os.fsync(index)
`)
	if index, err := os.ReadFile(home + "dovecot.map.index.log"); result == nil || err != nil || len(index) > 0 {
		t.Errorf("the agent has ended with %v; the index: %q, %v", result, index, err)
	}
}

// After a SIGBUS, Exim would bounce the message, and LMTP would fail the recipients that it has served.
func TestAgentSurvivesReadingFencedMapping(t *testing.T) {
	home, result := afterLostLock(t, `
assert mapping[:] == b"message"
try: os.open("dovecot.index.tmp", os.O_WRONLY | os.O_CREAT)
except BlockingIOError: pass
`)
	if _, err := os.Stat(home + "dovecot.index.tmp"); result != nil || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the agent has ended with %v; looking up the file that it may not create: %v", result, err)
	}
}

func TestCrashedAgentLeavesNoLockFile(t *testing.T) {
	home, result := afterLostLock(t, `
os.close(os.open("dovecot-uidlist.lock", os.O_RDWR | os.O_CREAT | os.O_EXCL))
os.kill(os.getpid(), 9)
`)
	if _, err := os.Stat(home + "dovecot-uidlist.lock"); fmt.Sprint(result) != "signal: killed" || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the agent has ended with %v; looking up its lock file: %v", result, err)
	}
}
