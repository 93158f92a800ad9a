package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func TestInterruptedCopyOnSingleNode(t *testing.T) { interruptCopy(t, harness.Binary(t)) }

func TestUpgradeProtectsCopyOnSingleNode(t *testing.T) {
	harness.Long(t)
	interruptCopy(t, harness.ReleasedBinary(t, harness.NewestRelease()))
}

// interruptCopy reloads from a first program to this one. It then kills the supervisor after a copy has entered its folder,
// and before it has raised the reference count.
func interruptCopy(t *testing.T, first string) {
	base := newBase(t)
	program := base + "/pillarbox"
	must(t, 0, "install", first, program)
	s := &site{base: base, mail: base + "/mail"}
	mkdir(t, s.mail, 0, 0o755)
	before := device(t, s.mail)
	s.mount = start(t, s, "pillarbox", nil, program, "up", "--data", base+"/data", s.mail)
	s.mount.Await("the store is mounted", func() bool { return device(t, s.mail) != before })
	u := newLayoutUser(t, s, "mail_location = mdbox:~/mdbox")
	doveadm := func(command string, args ...string) string {
		return u.doveadm(t, append(append(strings.Fields(command), "-u", u.name), args...)...)
	}
	saveWithDoveadm(t, u, note("copied"))
	saveWithDoveadm(t, u, note("other"))
	doveadm("mailbox create", "Work")
	doveadm("copy", "Work", "mailbox", "INBOX", "subject", "other")
	s.killMount(t)
	s.mountAgain(t)
	if out := doveadm("move", "Work", "mailbox", "INBOX", "subject", "other"); out != "" {
		t.Errorf("after complete changes, Dovecot says: %s", out)
	}

	must(t, 0, "install", harness.Binary(t), program)
	harness.Run(t, "reload", s.mail) // the kernel then opens the map's log without a lookup
	trace := base + "/trace"
	copying := harness.Spawn(t, exec.Command("strace", "-o", trace, "-P", u.home+"/mdbox/storage/dovecot.map.index.log", "-e", "trace=write",
		"-e", "inject=write:delay_enter=600s", "doveadm", "-c", u.conf, "copy", "-u", u.name, "Work", "mailbox", "INBOX", "all"), base+"/copy.out")
	copying.Await("the copy is about to write to the map", func() bool { text, _ := os.ReadFile(trace); return len(text) > 0 })
	s.killMount(t)
	copying.Kill()
	s.mountAgain(t)

	doveadm("expunge", "mailbox", "INBOX", "all")
	doveadm("purge")
	if text := doveadm("fetch", "body", "mailbox", "Work", "all"); strings.Count(text, "text of copied") != 1 {
		t.Errorf("the folder has:\n%s", text)
	}
}
