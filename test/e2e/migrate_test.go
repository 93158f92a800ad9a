package e2e

import (
	"context"
	"fmt"
	"net/textproto"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/internal/core/wait"
	"pillarbox/test/harness"
)

func newOldSite(t *testing.T) *site {
	s := &site{base: newBase(t), stockPostfix: true}
	s.mail = s.base + "/vmail"
	mkdir(t, s.mail, vmailID, 0o755)
	mkdir(t, s.mail+"/example.org", vmailID, 0o755)
	return s
}

// migrateUnderLoad moves two busy accounts into an encrypted store and back. The servers use old.mail, and the command src.
func migrateUnderLoad(t *testing.T, store trashSite, old *site, src string) {
	ok(t, "chown", os.Chown(store.mail, vmailID, vmailID))
	d, names := startDovecot(t, old), []string{"a", "b"}
	var smtp *postfix
	if old.dovecotSettings == "" {
		smtp = startPostfix(t, old, names)
	}
	var users []*migrant
	var load sync.WaitGroup
	stop := make(chan struct{})
	endLoad := sync.OnceFunc(func() { close(stop); load.Wait() })
	defer endLoad()
	for _, name := range names {
		m := &migrant{t: t, d: d, name: name + "@example.org", subjects: map[imap.UID]string{}, marked: map[imap.UID]bool{}, uidls: map[string]string{}}
		users = append(users, m)
		d.doveadm(t, "mailbox", "status", "-u", m.name, "messages", "INBOX")
		load.Go(func() { m.deliver(stop, d.lmtp, "LHLO") })
		if smtp != nil {
			load.Go(func() { m.deliver(stop, smtp.port, "EHLO") })
		}
		for _, session := range []func(<-chan struct{}){m.imapSession, m.popSession} {
			load.Go(func() {
				for ; !wait.Closed(stop); time.Sleep(300 * time.Millisecond) {
					session(stop)
				}
			})
		}
	}
	for i, m := range users { // mail flows whenever a switch is near
		load.Go(func() {
			for ; !wait.Closed(stop); time.Sleep(100 * time.Millisecond) {
				if m.nearSwitch(src+"/example.org/.pillarbox-new."+names[i], store.mail+"/example.org/.pillarbox-new."+names[i]) {
					m.allowed.Store(max(m.allowed.Load(), m.delivered.Load()+2))
				}
			}
		})
	}
	works := func() {
		for _, m := range users {
			m.allowed.Store(m.delivered.Load() + 8)
			flagged, retrieved := m.flagged.Load(), m.retrieved.Load()
			harness.Eventually(t, m.name+" reads new mail", func() bool { return t.Failed() || m.flagged.Load() > flagged+4 && m.retrieved.Load() > retrieved })
		}
	}
	for round := range harness.Scale(2, 4) {
		kick, settle := "--kick=true", "--settle=1s"
		if src != old.mail {
			kick = "--kick=doveadm -c " + d.conf + ` kick "$1"`
			settle = "--settle=2s" // as long as mountLikeNFS caches a name
		}
		args := []string{"migrate", settle, fmt.Sprint("--back=", round%2 == 1), src, store.mail}
		if store.conf != "" {
			args = append(args, "--conf="+store.conf)
		}
		works()
		// The hook's second call finds the account closed.
		wantOutput(t, true, "", append(args, "--only=example.org/a", fmt.Sprintf("--kick=mkdir %s/killed%d || kill -9 $PPID", old.base, round))...)
		wantOutput(t, false, "moved: 1 account;", append(args, kick, "--only=example.org/a")...)
		for limit := 100 * time.Millisecond; ; limit += limit / 3 {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			out, err := exec.CommandContext(ctx, harness.Binary(t), append(args, kick)...).CombinedOutput()
			killed := ctx.Err() != nil
			if cancel(); err == nil {
				break
			} else if !killed {
				t.Fatalf("%v: %s", err, out)
			}
		}
		for _, name := range names {
			if _, err := os.Readlink(src + "/example.org/" + name); (err == nil) != (round%2 == 0) {
				t.Fatalf("after round %d, reading the link of %s gives %v", round, name, err)
			}
		}
		if round == 0 {
			wantOutput(t, false, "accounts: 2", "usage", store.mail)
			harness.Run(t, "reload", store.mail)
		}
	}
	works()
	if endLoad(); smtp != nil {
		smtp.delivered(t)
		cleanLog(t, smtp.log, nil, "status=bounced")
	}
	for _, m := range users {
		m.check()
	}
}

func TestMigrate(t *testing.T) {
	old := newOldSite(t)
	migrateUnderLoad(t, newTrashSite(t, false), old, old.mail)
}

func TestMigrateIntoCluster(t *testing.T) {
	harness.Long(t)
	old := newOldSite(t)
	migrateUnderLoad(t, newTrashSite(t, true), old, old.mail)
}

func TestMigrateDbox(t *testing.T) {
	harness.Long(t)
	for _, format := range []string{"sdbox", "mdbox"} {
		t.Run(format, func(t *testing.T) {
			old := newOldSite(t)
			old.dovecotSettings = "mail_location = " + format + ":~/mail"
			migrateUnderLoad(t, newTrashSite(t, false), old, old.mail)
		})
	}
}

// nfsNode cannot exchange names.
type nfsNode struct{ *fs.LoopbackNode }

func (n *nfsNode) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &nfsNode{child.(*fs.LoopbackNode)}
}

func (n *nfsNode) Rename(ctx context.Context, name string, parent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	if flags != 0 {
		return syscall.EINVAL
	}
	return n.LoopbackNode.Rename(ctx, name, parent, newName, flags)
}

// mountLikeNFS shows dir as one more client would see it. It caches names, but checks current modes and shares locks.
func mountLikeNFS(t *testing.T, dir string) string {
	point := newBase(t)
	server, err := fs.Mount(point, &nfsNode{&fs.LoopbackNode{RootData: &fs.LoopbackRoot{Path: dir}}}, &fs.Options{
		EntryTimeout: new(2 * time.Second), AttrTimeout: new(time.Duration), NullPermissions: true,
		MountOptions: fuse.MountOptions{AllowOther: true, DirectMountStrict: true, EnableLocks: true, Options: []string{"default_permissions"}},
	})
	ok(t, "mounting", err)
	t.Cleanup(func() { harness.Eventually(t, "unmounting", func() bool { return server.Unmount() == nil }) })
	return point
}

func TestMigrateFromSharedFilesystem(t *testing.T) {
	harness.Long(t)
	store, old := newTrashSite(t, false), newOldSite(t)
	src := mountLikeNFS(t, old.mail)
	old.mail = mountLikeNFS(t, old.mail)
	migrateUnderLoad(t, store, old, src)
}

func TestEximFollowsMigratedAccounts(t *testing.T) {
	harness.Long(t)
	s, old, set := newSite(t), newOldSite(t), loadMail(t, 4)
	s.account(t, "example.org", "a", vmailID)
	harness.Run(t, "migrate", "--back", "--settle=0", "--only=example.org/a", old.mail, s.mail)
	e := startExim(t, s)
	inject(t, e.port, "EHLO", 1, set, func(int) string { return "a@example.org" })
	e.deliver(t)
	c := newCheck(set)
	c.maildirs(t, old.mail+"/example.org/a/Maildir")
	c.complete(t, 1)
}

func TestMigrateWakesHibernatedSessions(t *testing.T) {
	harness.Long(t)
	s, old := newSite(t), newOldSite(t)
	old.dovecotSettings = "imap_hibernate_timeout = 1s\nservice imap {\nunix_listener imap-master {\nuser = $default_internal_user\n}\n}\n" +
		"service imap-hibernate {\nunix_listener imap-hibernate {\nmode = 0666\n}\n}"
	d := startDovecot(t, old)
	for _, direction := range []string{"--back=false", "--back=true"} {
		c, err := textproto.Dial("tcp", address(d.imap))
		ok(t, "connecting", err)
		ok(t, "IDLE", c.PrintfLine("a LOGIN a@example.org %s\r\nb SELECT INBOX\r\nc IDLE", dovecotPassword))
		readUntil := func(text string) { // or until the connection ends
			for line, err := c.ReadLine(); err == nil && !strings.Contains(line, text); {
				line, err = c.ReadLine()
			}
		}
		readUntil("+ idling")
		time.Sleep(3 * time.Second)
		harness.Run(t, "migrate", "--force", direction, old.mail, s.mail)
		time.Sleep(3 * time.Second)
		ok(t, "APPEND", appendMessage(d.login(t, "a@example.org", nil), []byte(ledgerText("new"))))
		told := make(chan struct{})
		go func() { readUntil("EXISTS"); close(told) }()
		harness.Eventually(t, "the session hears of the message, or ends", func() bool { return wait.Closed(told) })
		ok(t, "closing", c.Close())
	}
}

func TestHoldKeepsMigratedAccounts(t *testing.T) {
	s, old := newSite(t), newOldSite(t)
	must(t, vmailID, "mkdir", "-p", old.mail+"/example.org/a/cur", old.mail+"/example.org/a/new")
	harness.Run(t, "migrate", "--force", old.mail, s.mail)
	harness.Run(t, "hold", "set", "--keep=1d", s.mail+"/example.org")
	wantOutput(t, true, "a hold refuses", "migrate", "--back", old.mail, s.mail)
	must(t, vmailID, "touch", old.mail+"/example.org/a/note")
	if !exists(s.mail + "/example.org/a/note") {
		t.Error("the account has left the store")
	}
}
