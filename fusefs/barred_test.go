package fusefs

import (
	"log/slog"
	"os"
	"os/exec"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// barredAgent has a truncation fail in an outage, and then changes names.
const barredAgent = `
import os
os.write(os.open("/proc/self/comm", os.O_WRONLY), b"dovecot-lda")
def works(call, *args):
    try: call(*args)
    except BlockingIOError: return False
    return True
own = "new/1.M2P%d.host,S=1" % os.getpid()
os.rename("tmp/a", own)
os.link("tmp/b", "new/copy")
assert not works(os.truncate, "tmp/b", 0)
assert not works(os.rename, "new/old", "new/old:2,T")
assert not works(os.unlink, "new/old")
for name in own, "new/copy", "tmp/b": os.unlink(name)
`

func TestBarredAgentRemovesOnlyItsOwnMessages(t *testing.T) {
	m := mountStalling(t)
	agent := exec.CommandContext(t.Context(), "python3", "-c", barredAgent)
	agent.Dir, agent.Stderr = m.at("alice"), t.Output()
	p := m.stall("SetAttr", agent.Run)
	m.ask("fail outage")
	m.check(m.result("the agent", p))
	if got, want := m.tree("alice"), edit("-tmp/a=a -tmp/b=b"); got != want {
		t.Errorf("the account has\n%s, want\n%s", got, want)
	}
}

func TestLockOfFailedHandleBarsDovecot(t *testing.T) {
	program := t.TempDir() + "/dovecot-lda"
	if err := os.Symlink("/bin/sleep", program); err != nil {
		t.Fatal(err)
	}
	agent := harness.Spawn(t, exec.Command(program, "600"), "")
	defer agent.Kill()
	r := &raw{log: slog.New(slog.DiscardHandler)}
	r.handles.m = map[uint64]*handle{1: {failed: true}}
	in := fuse.LkIn{Fh: 1}
	in.NodeId, in.Pid = uint64(objstore.VolumeRoot(7)), uint32(agent.Pid())
	harness.Eventually(t, "the agent is barred", func() bool { return r.SetLk(nil, &in) == statusStale && r.kicked.Check(in.Pid, 7) != nil })
}
