package fusefs

import (
	"os/exec"
	"testing"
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
