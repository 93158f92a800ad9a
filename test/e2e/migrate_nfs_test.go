//go:build guest

package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestMigrateOnNFS moves accounts from NFS and back while another host changes them, behind
// the caches of the host that runs the command.
func TestMigrateOnNFS(t *testing.T) {
	for _, version := range []string{"3", "4.2"} {
		t.Run("v"+version, func(t *testing.T) {
			store := newSite(t)
			ok(t, "chown", os.Chown(store.mail, vmailID, vmailID))
			share := startNFS(t, version)
			t.Setenv("XDG_STATE_HOME", store.base+"/state")
			for _, l := range nfsLayouts {
				t.Run(l.name, func(t *testing.T) { migrateAndReturn(newNFSAccount(t, share, store, l, "moved")) })
				t.Run(l.name+"-import", func(t *testing.T) { importTwice(newNFSAccount(t, share, store, l, "imported")) })
			}
		})
	}
}

// nfsLayout is a mail format of Dovecot.
type nfsLayout struct {
	name, format string
	indexApart   bool // a saved message then changes only the size of one file in the account
}

var nfsLayouts = []nfsLayout{{"apart", "mdbox", true}, {"mdbox", "mdbox", false}, {"maildir", "maildir", false}}

// agingTime lets the files become old enough that a copy trusts their sizes and times.
const agingTime = 3 * time.Second

func migrateAndReturn(a *nfsAccount) {
	for _, back := range []bool{false, true} {
		for _, moment := range []killMoment{whileCopying, whileClosing, whileClosed, afterSwitch, neverKilled} {
			time.Sleep(agingTime)
			a.migrate(back, moment)
		}
		if _, err := os.Readlink(a.in(a.share.export)); (err == nil) == back {
			a.t.Fatalf("after migrate --back=%v, reading the account's link gives %v", back, err)
		}
		if back { // in the other direction, the command has waited
			time.Sleep(nfsCacheTime + time.Second)
		}
		a.wantMail(fmt.Sprint("after migrate --back=", back), a.share.other)
	}
}

func importTwice(a *nfsAccount) {
	src, dst := a.in(a.share.own), a.store.account(a.t, "example.org", a.name, vmailID)
	time.Sleep(agingTime)
	harness.Run(a.t, "import", src, dst)
	a.fillCaches()
	a.change()
	harness.Run(a.t, "import", "--delete", src, dst)
	a.wantMail("after import --delete", a.store.mail)
}

// savedMessage is a message that Dovecot has accepted. Its body identifies it.
type savedMessage struct {
	Mailbox string `json:"mailbox"`
	Flags   string `json:"flags"`
	Body    string `json:"body"`
}

// nfsAccount is an account that the other host serves.
type nfsAccount struct {
	t     *testing.T
	share nfsShare
	store *site
	name  string
	conf  string // Dovecot's
	saved []savedMessage
}

func newNFSAccount(t *testing.T, share nfsShare, store *site, l nfsLayout, purpose string) *nfsAccount {
	a := &nfsAccount{t: t, share: share, store: store, name: purpose + "-" + l.name}
	base, location := newBase(t), l.format+":~/mail"
	if l.indexApart {
		mkdir(t, base+"/index", vmailID, 0o700)
		location += ":INDEX=" + base + "/index"
	}
	a.conf = write(t, base+"/dovecot.conf", fmt.Sprintf(`
base_dir = %s/run
stats_writer_socket_path =
log_path = /dev/stderr
ssl = no
mail_location = %s
mmap_disable = yes
mail_fsync = always
`, base, location), 0o644)
	mkdir(t, filepath.Dir(a.in(share.other)), vmailID, 0o755)
	mkdir(t, a.in(share.other), vmailID, 0o700)
	a.save("INBOX")
	harness.Eventually(t, "the first host sees the account", func() bool { return exists(a.in(share.own)) })
	return a
}

// in returns the account's path below a directory of mail.
func (a *nfsAccount) in(root string) string { return filepath.Join(root, "example.org", a.name) }

func (a *nfsAccount) doveadm(root, input string, args ...string) []byte {
	a.t.Helper()
	cmd := command(vmailID, append([]string{"doveadm", "-c", a.conf}, args...)...)
	cmd.Env = append(cmd.Env, "USER="+a.name, "HOME="+a.in(root))
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil || stderr.Len() > 0 {
		a.t.Errorf("doveadm %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return out
}

func (a *nfsAccount) save(mailbox string) {
	m := savedMessage{Mailbox: mailbox, Body: fmt.Sprintf("Message %d.\n", len(a.saved))}
	a.doveadm(a.share.other, "From: bob@example.org\n\n"+m.Body, "save", "-m", mailbox)
	a.saved = append(a.saved, m)
}

// change has the other host flag the inbox, save a message there, and create a folder with another.
func (a *nfsAccount) change() {
	flags := []string{`\Answered`, `\Flagged`, `\Seen`, `\Draft`}
	flag := flags[len(a.saved)/2%len(flags)]
	a.doveadm(a.share.other, "", "flags", "replace", flag, "mailbox", "INBOX", "all")
	for i, m := range a.saved {
		if m.Mailbox == "INBOX" {
			a.saved[i].Flags = flag
		}
	}
	a.save("INBOX")
	folder := fmt.Sprint("Folder", len(a.saved))
	a.doveadm(a.share.other, "", "mailbox", "create", folder)
	a.save(folder)
}

// changeBeforeClosing is change during the first call of the --kick command. The migration has just
// closed the tmp directory of a Maildir, so the changes are made as they would be a moment earlier.
func (a *nfsAccount) changeBeforeClosing() {
	a.fillCaches()
	tmp := a.in(a.share.other) + "/mail/tmp"
	if exists(tmp) {
		ok(a.t, "opening tmp", os.Chmod(tmp, 0o700))
		defer func() { ok(a.t, "closing tmp", os.Chmod(tmp, 0o500)) }()
	}
	a.change()
}

// fillCaches makes the host that runs the command cache every listing and all attributes.
func (a *nfsAccount) fillCaches() {
	ok(a.t, "listing the account", filepath.Walk(a.in(a.share.own)+"/", func(_ string, _ fs.FileInfo, err error) error {
		if os.IsNotExist(err) { // a cached listing may be old already
			return nil
		}
		return err
	}))
}

// wantMail checks that Dovecot reads each accepted message once, in its folder and with its flags.
func (a *nfsAccount) wantMail(when, root string) {
	a.t.Helper()
	var found []savedMessage
	ok(a.t, "decoding doveadm's output", json.Unmarshal(a.doveadm(root, "", "-f", "json", "fetch", "mailbox flags body", "all"), &found))
	for i, m := range found {
		found[i].Flags = strings.TrimSpace(strings.ReplaceAll(m.Flags, `\Recent`, ""))
	}
	var problems []string
	for _, m := range a.saved {
		if i := slices.Index(found, m); i >= 0 {
			found = slices.Delete(found, i, i+1)
		} else {
			problems = append(problems, fmt.Sprintf("missing: %q", m))
		}
	}
	for _, m := range found {
		problems = append(problems, fmt.Sprintf("unexpected: %q", m))
	}
	if len(problems) > 0 {
		a.t.Fatalf("%s, of %d accepted messages:\n%s", when, len(a.saved), strings.Join(problems, "\n"))
	}
}

// killMoment is the point at which a run of migrate receives SIGKILL.
type killMoment string

const (
	whileCopying killMoment = "while copying"
	whileClosing killMoment = "while closing the account" // in the first call of the --kick command
	whileClosed  killMoment = "while the account is closed"
	afterSwitch  killMoment = "after the switch"
	neverKilled  killMoment = "never"
)

// migrate runs the command once. The other host changes the account just before it is closed.
func (a *nfsAccount) migrate(back bool, moment killMoment) {
	t, scratch := a.t, newBase(a.t)
	from, to := a.share.export, a.store.mail // looking at the server's disk fills no cache
	if back {
		from, to = to, from
	}
	hasDir := func(root, prefix string) bool {
		paths, err := filepath.Glob(filepath.Dir(a.in(root)) + "/" + prefix + a.name + "*")
		ok(t, "listing the domain", err)
		return slices.ContainsFunc(paths, func(path string) bool {
			info, err := os.Lstat(path)
			return err == nil && info.IsDir()
		})
	}
	kick := newKickGate(t, scratch+"/kick")
	defer kick.release()
	p := harness.Spawn(t, exec.Command(harness.Binary(t), "migrate", fmt.Sprint("--back=", back),
		"--only=example.org/"+a.name, "--kick="+kick.command(), a.share.own, a.store.mail), scratch+"/log")
	isDue := func() bool {
		switch moment {
		case whileCopying:
			return hasDir(to, ".pillarbox-new.")
		case whileClosing:
			return kick.calls == 1
		case whileClosed:
			return kick.calls == 2
		case afterSwitch:
			return hasDir(from, ".pillarbox-old.")
		default:
			return false
		}
	}
	pause := 5 * time.Millisecond
	if moment == neverKilled { // it mostly waits for the other host's caches to expire
		pause = time.Second
	}
	for deadline := time.Now().Add(harness.Timeout + nfsCacheTime); !p.Exited(); time.Sleep(pause) {
		called := kick.catch()
		if isDue() {
			p.Kill()
			return
		}
		if called && kick.calls == 1 {
			a.changeBeforeClosing()
		}
		if kick.release(); time.Now().After(deadline) {
			t.Fatalf("migrate --back=%v does not end:\n%s", back, p.Log())
		}
	}
	// Little follows the switch, so the command may end before the signal.
	if err, mayEnd := p.Wait(), moment == neverKilled || moment == afterSwitch; err != nil || !mayEnd {
		t.Errorf("migrate --back=%v, to be killed %s, has ended with %v:\n%s", back, moment, err, p.Log())
	}
}

// kickGate holds each call of migrate's --kick command until the test releases it.
type kickGate struct {
	t     *testing.T
	fifo  string
	held  *os.File
	calls int
}

func newKickGate(t *testing.T, fifo string) *kickGate {
	ok(t, "creating a FIFO", syscall.Mkfifo(fifo, 0o600))
	return &kickGate{t: t, fifo: fifo}
}

func (k *kickGate) command() string { return "read line <" + k.fifo + "; true" }

// catch reports whether a new call is waiting.
func (k *kickGate) catch() bool {
	f, err := os.OpenFile(k.fifo, os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil { // the FIFO has no reader
		return false
	}
	k.held = f
	k.calls++
	// The next call gets another FIFO, so that this one is counted once.
	ok(k.t, "removing the FIFO", os.Remove(k.fifo))
	ok(k.t, "creating a FIFO", syscall.Mkfifo(k.fifo, 0o600))
	return true
}

func (k *kickGate) release() {
	if k.held != nil {
		ok(k.t, "closing the FIFO", k.held.Close())
		k.held = nil
	}
}
