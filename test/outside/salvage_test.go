package outside

import (
	"encoding/hex"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

func TestSalvageOfMdbox(t *testing.T) {
	_, err := exec.LookPath("doveadm")
	harness.Need(t, err)
	settings, _ := provider.Pillarbox(t)
	h, backups, random := newHost(t, "s3", settings), t.TempDir(), harness.Rand(t)
	home := h.maildir("alice")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(syscall.Chown(home, 5000, 5000))
	for dir := home; dir != "/"; dir = filepath.Dir(dir) {
		if strings.Contains(dir, t.Name()) || strings.HasPrefix(dir, h.node.Mount) {
			must(syscall.Chmod(dir, 0o755))
		}
	}
	doveadm := func(input string, args ...string) string {
		t.Helper()
		cmd := exec.Command("doveadm", append([]string{"-O", "-o", "mail_location=mdbox:~/mdbox", "-o", "stats_writer_socket_path="}, args...)...)
		cmd.Stdin, cmd.Env, cmd.Dir = strings.NewReader(input), []string{"USER=alice", "HOME=" + home}, "/"
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 5000, Gid: 5000}}
		out, err := cmd.CombinedOutput()
		if err != nil || strings.Contains(string(out), ".broken") {
			t.Fatalf("doveadm %q: %v\n%s", args, err, out)
		}
		return string(out)
	}
	save := func(size int) { doveadm("Subject: a\n\n"+hex.EncodeToString(message(random, size))+"\n", "save") }
	save(100_000)
	h.run("backup", "--to", backups, "--data", h.node.Data, "--key-file", h.access[1])
	save(100_000)
	save(100)
	want := doveadm("", "fetch", "uid guid text", "uid", "1,3")
	h.shipped()
	h.node.Term()
	h.loseBodies()

	h.repair(0, 1, 1, "--from", backups)
	h.repair(0, 0, 0, "--from", backups, "--salvage-mdbox")
	h.repair(0, 0, 0, "--from", backups)
	h.node.Restart()
	doveadm("", "force-resync", "INBOX")
	if got := doveadm("", "fetch", "uid guid text", "all"); got != want {
		t.Errorf("the mailbox has %d bytes, want the %d of messages 1 and 3", len(got), len(want))
	}
	if kept, err := filepath.Glob(home + "/mdbox/storage/m.1.*.broken"); len(kept) != 1 {
		t.Errorf("kept %q: %v", kept, err)
	}
	h.awaitHealth("HEALTH_OK")
}
