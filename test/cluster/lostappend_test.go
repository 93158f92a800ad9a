package cluster

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// TestLostAppendFencesProcess makes Dovecot's calls on an index log. Its host loses an append
// after the unlock, when the file has neither a lock nor buffered data.
func TestLostAppendFencesProcess(t *testing.T) {
	harness.Long(t)
	c := bareCluster(t)
	c.net = harness.NewNetwork(t)
	c.startWithGroups(fewGroups)
	c.found(3)
	c.healthy(3)
	pointA, mountA := c.mount("a")
	pointB, _ := c.mount("b")
	a, b := pointA+lockedHome, pointB+lockedHome
	succeeds(t, os.MkdirAll(a+"cur", 0o755))
	for _, name := range []string{"index", "index.tmp", "cur/message"} {
		succeeds(t, writeSynced(a+name, name))
	}
	open := func(path string) *os.File {
		f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
		succeeds(t, err)
		t.Cleanup(func() { _ = f.Close() }) // the test may have closed it
		return f
	}
	write := func(f *os.File, off int64, record string) {
		succeeds(t, lockWithFcntl(f.Fd(), true))
		_, err := f.WriteAt([]byte(record), off)
		succeeds(t, errors.Join(err, lockWithFcntl(f.Fd(), false)))
	}
	lastDelivery := startSyncingAgent(t, a, "dovecot-lda")
	nextDelivery := startSyncingAgent(t, a, "dovecot-lda", "next")
	script := startSyncingAgent(t, a, "script", "output")
	log := open(a + "log")
	for range 3 { // obtains the delegation
		write(log, 0, "head")
		succeeds(t, log.Sync())
	}
	c.net.Host(mountA.name).Run("ip", "link", "set", "eth0", "down") // faster than Part, so the lease is still valid
	write(log, 0, "head,lost")
	other := open(b + "log")
	const stored = "head,the other host's record"
	write(other, 4, stored[4:])
	succeeds(t, errors.Join(other.Sync(), other.Close()))
	c.net.Host(mountA.name).Run("ip", "link", "set", "eth0", "up")

	want := func(what string, got, want error) {
		t.Helper()
		if !errors.Is(got, want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	want("replace the index at once", unix.Rename(a+"index.tmp", a+"index"), unix.EAGAIN)
	harness.Eventually(t, "a new descriptor reads the stored log", func() bool {
		data, _ := os.ReadFile(a + "log")
		return string(data) == stored
	})
	if !strings.Contains(mountA.Log(), "uncommitted changes were lost") {
		t.Fatal("the append was not lost")
	}
	want("a delivery that may have lost its rename", lastDelivery(), unix.EAGAIN)
	want("another program", script(), unix.EAGAIN)
	if exec.Command("sync", a+"log").Run() == nil {
		t.Error("'sync FILE' does not report the loss")
	}
	want("a delivery that begins after the loss", nextDelivery(), nil)
	for _, when := range []string{"", " after a reload"} {
		want("lock"+when, lockWithFcntl(log.Fd(), true), unix.ESTALE)
		_, err := log.ReadAt(make([]byte, 100), int64(len("head,lost")))
		want("read inside the other record"+when, err, unix.EIO)
		_, err = log.WriteAt([]byte("BAD!"), 0)
		want("mark as corrupted"+when, err, unix.ESTALE)
		want("truncate"+when, log.Truncate(4), unix.EAGAIN)
		want("fsync"+when, log.Sync(), unix.EAGAIN)
		want("remove the index"+when, unix.Unlink(a+"index"), unix.EAGAIN)
		c.run("reload", pointA)
	}
	want("flag a message", os.Rename(a+"cur/message", a+"cur/message:2,S"), nil)
	want("close", log.Close(), unix.EAGAIN)
	want("replace the index after the close", os.Rename(a+"index.tmp", a+"index"), nil)
	for _, home := range []string{a, b} {
		if data, err := os.ReadFile(home + "log"); err != nil || string(data) != stored {
			t.Errorf("the log in %s is %q (%v), want %q", home, data, err, stored)
		}
	}
}

// syncingAgent takes a program's name, and waits for the end of its input. It then syncs the files
// in its other arguments, and their directory. Its exit code is the errno.
const syncingAgent = `
import os, sys
os.write(os.open("/proc/self/comm", os.O_WRONLY), sys.argv[1].encode())
sys.stdin.read()
try:
    for name in sys.argv[2:]:
        os.fsync(os.open(name, os.O_WRONLY | os.O_CREAT))
    os.fsync(os.open(".", os.O_RDONLY))
except OSError as e:
    sys.exit(e.errno)
`

func startSyncingAgent(t *testing.T, dir string, args ...string) (finish func() error) {
	agent := exec.CommandContext(t.Context(), "python3", append([]string{"-I", "-c", syncingAgent}, args...)...)
	agent.Dir = dir
	in, err := agent.StdinPipe()
	succeeds(t, errors.Join(err, agent.Start()))
	return func() error {
		if succeeds(t, in.Close()); agent.Wait() == nil {
			return nil
		}
		return unix.Errno(agent.ProcessState.ExitCode())
	}
}
