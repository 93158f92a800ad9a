package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// handoverSite is a cluster with three mounts. The third is restricted to example.org.
type handoverSite struct {
	*cluster
	a, b, restricted *mailHost
	accounts         int
}

type mailHost struct {
	name, conf, point string
	daemon            *daemon
}

func newHandoverSite(t *testing.T) *handoverSite {
	t.Helper()
	s := &handoverSite{cluster: clusterWithoutTrash(t, 3)}
	s.healthy(3)
	s.a, s.b, s.restricted = s.mailHost("a"), s.mailHost("b"), s.mailHost("restricted")
	s.a.point, s.a.daemon = s.mount("a")
	s.b.point, s.b.daemon = s.mount("b")
	succeeds(t, os.Mkdir(filepath.Join(s.a.point, "example.org"), 0o755))
	s.restricted.point, s.restricted.daemon = s.mountBound("restricted", "/example.org")
	return s
}

func (s *handoverSite) mailHost(name string) *mailHost {
	return &mailHost{name: name, conf: s.path("client." + name)}
}

// mailbox is an account as one host sees it.
type mailbox struct {
	t       *testing.T
	host    *mailHost
	account string
}

// newAccount creates an account on host a. Each account has its own back-off.
func (s *handoverSite) newAccount(t *testing.T) (a, b mailbox) {
	t.Helper()
	a = s.newAccountOn(t, s.a)
	return a, a.on(s.b)
}

func (s *handoverSite) newAccountOn(t *testing.T, host *mailHost) mailbox {
	t.Helper()
	s.accounts++
	m := mailbox{t, host, fmt.Sprint("example.org/user", s.accounts)}
	for _, dir := range []string{"tmp", "new", "cur", "work"} {
		succeeds(t, os.MkdirAll(m.path(dir), 0o755))
	}
	succeeds(t, writeSynced(m.path("work/message"), "message"))
	return m
}

func (m mailbox) on(host *mailHost) mailbox     { return mailbox{m.t, host, m.account} }
func (m mailbox) path(name string) string       { return filepath.Join(m.host.point, m.account, name) }
func (m mailbox) stats() harness.ClientCounters { return harness.ClientStats(m.t, m.host.conf) }

func (m mailbox) deliver(name string) {
	m.t.Helper()
	succeeds(m.t, deliver(m.path(""), name, []byte(name)))
}

func (m mailbox) wantFile(name, want string) {
	m.t.Helper()
	if got, err := os.ReadFile(m.path(name)); err != nil || string(got) != want {
		m.t.Fatalf("%s on host %s contains %q, want %q: %v", name, m.host.name, got, want, err)
	}
}

func (m mailbox) wantAbsent(name string) {
	m.t.Helper()
	if _, err := os.Lstat(m.path(name)); !errors.Is(err, fs.ErrNotExist) {
		m.t.Fatalf("%s on host %s: got %v, want ENOENT", name, m.host.name, err)
	}
}

func (m mailbox) open(name string) *os.File {
	m.t.Helper()
	f, err := os.OpenFile(m.path(name), os.O_RDWR, 0)
	succeeds(m.t, err)
	m.t.Cleanup(func() { _ = f.Close() })
	return f
}

// toggleFlag makes two changes, as an IMAP server does that sets and clears a flag.
func (m mailbox) toggleFlag() error {
	plain, seen := m.path("work/message"), m.path("work/message:2,S")
	if err := unix.Rename(plain, seen); err != nil {
		return err
	}
	return unix.Rename(seen, plain)
}

// worksLocally makes some changes and reports whether the host executed all of them itself.
func (m mailbox) worksLocally() bool {
	m.t.Helper()
	const toggles = 3
	before := m.stats().Made
	for range toggles {
		succeeds(m.t, m.toggleFlag())
	}
	return m.stats().Made-before >= 2*toggles
}

// takeOver works until the host has the delegation.
func (m mailbox) takeOver() {
	m.t.Helper()
	harness.Eventually(m.t, "host "+m.host.name+" executes changes locally", m.worksLocally)
}

// takeFrom is takeOver, and checks that another host released the account for it.
func (m mailbox) takeFrom(other mailbox) {
	m.t.Helper()
	before := other.stats().Releases
	m.takeOver()
	harness.Eventually(m.t, "host "+other.host.name+" counts a release", func() bool { return other.stats().Releases > before })
}

// TestHandover checks that the delegation follows the active host, and that the idle host stays coherent.
func TestHandover(t *testing.T) {
	s := newHandoverSite(t)
	t.Run("turns", s.testTurns)
	t.Run("open files", s.testOpenFiles)
	t.Run("deleted file", s.testDeletedFile)
	t.Run("inotify", s.testInotify)
	t.Run("queued events", s.testQueuedEvents)
	t.Run("directories", s.testDirectories)
	t.Run("working directory", s.testWorkingDirectory)
	t.Run("held lock", s.testHeldLock)
	t.Run("locks only", s.testLocksOnly)
	t.Run("backup", s.testBackup)
	t.Run("simultaneous", s.testSimultaneous)
	t.Run("reload", s.testReload)
	t.Run("restricted", s.testRestricted)
	t.Run("leader killed", s.testLeaderKilled)
	t.Run("mount frozen", s.testMountFrozen)
	t.Run("mount killed", s.testMountKilled)
}

func (s *handoverSite) testTurns(t *testing.T) {
	active, idle := s.newAccount(t)
	for i := range harness.Scale(3, 6) {
		name := fmt.Sprint("m", i)
		active.deliver(name)
		active, idle = idle, active
		active.wantFile("new/"+name, name)
		active.takeFrom(idle)
		succeeds(t, os.Rename(active.path("new/"+name), active.path("cur/"+name)))
		idle.wantAbsent("new/" + name)
		idle.wantFile("cur/"+name, name)
	}
}

func (s *handoverSite) testOpenFiles(t *testing.T) {
	const old, changed = "version 1", "version 2"
	read := func(f *os.File, _ []byte) string {
		buf := make([]byte, len(old))
		_, err := f.ReadAt(buf, 0)
		succeeds(t, err)
		return string(buf)
	}
	throughMapping := func(_ *os.File, mapping []byte) string { return string(mapping) }
	// The first access ends the release, so each kind of access gets its own account.
	for how, view := range map[string]func(*os.File, []byte) string{"read": read, "the mapping": throughMapping} {
		a, b := s.newAccount(t)
		for _, name := range []string{"index", "closed"} {
			succeeds(t, writeSynced(a.path(name), old))
			a.wantFile(name, old)
		}
		f := a.open("index")
		mapping, err := unix.Mmap(int(f.Fd()), 0, len(old), unix.PROT_READ, unix.MAP_SHARED)
		succeeds(t, err)
		t.Cleanup(func() { succeeds(t, unix.Munmap(mapping)) })
		if got := view(f, mapping); got != old {
			t.Fatalf("%s shows %q, want %q", how, got, old)
		}
		b.takeFrom(a)
		for _, name := range []string{"index", "closed"} {
			w := b.open(name)
			_, err = w.WriteAt([]byte(changed), 0)
			succeeds(t, errors.Join(err, w.Close()))
		}
		if got := view(f, mapping); got != changed {
			t.Errorf("%s shows %q after the other host's write, want %q", how, got, changed)
		}
		a.wantFile("closed", changed)
	}
}

func (s *handoverSite) testDeletedFile(t *testing.T) {
	a, b := s.newAccount(t)
	want := bytes.Repeat([]byte("attachment"), 30_000)
	succeeds(t, writeSynced(a.path("cur/open"), string(want)))
	succeeds(t, writeSynced(a.path("cur/closed"), "closed"))
	f := a.open("cur/open")
	b.takeFrom(a)
	// Only the purge can make B's path descriptor stale. Purges run in the order of deletion.
	closed, err := unix.Open(b.path("cur/closed"), unix.O_PATH|unix.O_CLOEXEC, 0)
	succeeds(t, err)
	defer func() { _ = unix.Close(closed) }()
	succeeds(t, errors.Join(os.Remove(b.path("cur/open")), os.Remove(b.path("cur/closed"))))
	harness.Eventually(t, "the closed file is purged", func() bool {
		return unix.Statx(closed, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, new(unix.Statx_t)) != nil
	})
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the deleted file is not readable on the host that has it open: %v", err)
	}
	a.wantAbsent("cur/open")
}

// awaitEvents reads events until it has seen the wanted ones, in any order.
func awaitEvents(t *testing.T, events <-chan string, want ...string) {
	t.Helper()
	missing := map[string]bool{}
	for _, e := range want {
		missing[e] = true
	}
	for timeout := time.After(harness.Timeout); len(missing) > 0; {
		select {
		case e := <-events:
			delete(missing, e)
		case <-timeout:
			t.Fatalf("missing inotify events: %v", missing)
		}
	}
}

func (s *handoverSite) testInotify(t *testing.T) {
	a, b := s.newAccount(t)
	succeeds(t, errors.Join(writeSynced(a.path("index"), "old"), writeSynced(a.path("cur/open"), "old")))
	a.open("cur/open")
	inNew, inCur, ofIndex := watch(t, a.path("new")), watch(t, a.path("cur")), watch(t, a.path("index"))
	b.takeFrom(a)
	recalls := b.stats().Recalls
	for i := range 6 {
		if i%2 == 1 {
			succeeds(t, os.WriteFile("/proc/sys/vm/drop_caches", []byte("2"), 0))
		}
		name := fmt.Sprint("m", i)
		b.deliver(name)
		awaitEvents(t, inNew, "CREATE "+name)
		succeeds(t, os.Rename(b.path("new/"+name), b.path("cur/"+name)))
		awaitEvents(t, inNew, "MOVED_FROM "+name)
		awaitEvents(t, inCur, "MOVED_TO "+name)
		succeeds(t, errors.Join(writeSynced(b.path("index"), name), writeSynced(b.path("cur/open"), name)))
		awaitEvents(t, ofIndex, "MODIFY ")
		awaitEvents(t, inCur, "MODIFY open")
		succeeds(t, os.Remove(b.path("cur/"+name)))
		awaitEvents(t, inCur, "DELETE "+name)
		succeeds(t, os.Mkdir(b.path("cur/dir"), 0o755))
		awaitEvents(t, inCur, "CREATE dir")
		succeeds(t, os.Remove(b.path("cur/dir")))
		awaitEvents(t, inCur, "DELETE dir")
	}
	if n := b.stats().Recalls - recalls; n != 0 {
		t.Errorf("a host that only watches caused %d recalls", n)
	}
	b.takeOver()
}

// testQueuedEvents stops A's inotify helper, so that A has the delegation when it repeats B's changes.
func (s *handoverSite) testQueuedEvents(t *testing.T) {
	a, b := s.newAccount(t)
	for _, name := range []string{"cur/moved", "cur/removed"} {
		succeeds(t, writeSynced(a.path(name), name))
	}
	events := watch(t, a.path("cur"))
	b.takeFrom(a)
	succeeds(t, writeSynced(b.path("cur/first"), "first"))
	awaitEvents(t, events, "CREATE first")

	helper := inotifyHelperOf(t, s.a.daemon)
	succeeds(t, unix.Kill(helper, unix.SIGSTOP))
	defer func() { succeeds(t, unix.Kill(helper, unix.SIGCONT)) }()
	succeeds(t, writeSynced(b.path("cur/blocker"), ""))
	succeeds(t, writeSynced(b.path("cur/created"), "created"))
	succeeds(t, os.Rename(b.path("cur/moved"), b.path("cur/target")))
	succeeds(t, os.Remove(b.path("cur/removed")))
	a.takeFrom(b)
	check := func() {
		a.wantFile("cur/created", "created")
		a.wantFile("cur/target", "cur/moved")
		a.wantAbsent("cur/moved")
		a.wantAbsent("cur/removed")
	}
	check() // the kernel now caches these names
	succeeds(t, unix.Kill(helper, unix.SIGCONT))
	awaitEvents(t, events, "CREATE created", "MOVED_FROM moved", "MOVED_TO target", "DELETE removed")
	check()
}

func inotifyHelperOf(t *testing.T, mount *daemon) (pid int) {
	t.Helper()
	lists, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", mount.WorkerPid()))
	succeeds(t, err)
	for _, list := range lists {
		children, _ := os.ReadFile(list) // the thread may have ended
		for child := range strings.FieldsSeq(string(children)) {
			if args, _ := os.ReadFile("/proc/" + child + "/cmdline"); bytes.Contains(args, []byte("inotify-helper")) {
				_, err := fmt.Sscan(child, &pid)
				succeeds(t, err)
				return pid
			}
		}
	}
	t.Fatal("the mount has no inotify helper")
	return 0
}

func (s *handoverSite) testDirectories(t *testing.T) {
	mtime := func(m mailbox) time.Time {
		st, err := os.Stat(m.path("cur"))
		succeeds(t, err)
		return st.ModTime()
	}
	for _, change := range []func(b mailbox) error{
		func(b mailbox) error { return os.Rename(b.path("cur/box"), b.path("cur/other")) },
		func(b mailbox) error { return os.Remove(b.path("cur/box")) },
	} {
		b := s.newAccountOn(t, s.b) // a recall would clear A's kernel cache before the release does
		a := b.on(s.a)
		succeeds(t, os.Mkdir(b.path("cur/made"), 0o755))
		cur, err := os.Open(a.path("cur"))
		succeeds(t, err)
		t.Cleanup(func() { _ = cur.Close() })
		succeeds(t, os.Rename(a.path("cur/made"), a.path("cur/box")))
		_, err = os.Stat(a.path("cur/box"))
		succeeds(t, err)
		mtime(a)
		b.takeFrom(a)
		succeeds(t, writeSynced(b.path("cur/mail"), ""))
		want := mtime(b)
		st, err := cur.Stat() // no path walk, which would end the release first
		succeeds(t, err)
		if !st.ModTime().Equal(want) {
			t.Errorf("the directory's mtime is %v on the idle host, want %v", st.ModTime(), want)
		}
		_, err = os.Stat(a.path("cur/box"))
		succeeds(t, err)
		b.takeFrom(a)
		succeeds(t, change(b))
		a.wantAbsent("cur/box")
	}
}

// testWorkingDirectory checks that a recall and a release leave a directory in use its path.
func (s *handoverSite) testWorkingDirectory(t *testing.T) {
	a, b := s.newAccount(t)
	time.Sleep(1500 * time.Millisecond) // until then, a recall drops the names that were absent before their mkdir
	a.takeOver()
	dir, err := os.Open(a.path("cur"))
	succeeds(t, err)
	defer func() { _ = dir.Close() }()
	b.takeFrom(a)
	b.deliver("mail")
	if got, err := os.Readlink(fmt.Sprint("/proc/self/fd/", dir.Fd())); err != nil || got != a.path("cur") {
		t.Errorf("the path of an open directory is %q after a release: %v", got, err)
	}
	succeeds(t, unix.Faccessat(int(dir.Fd()), "../new/mail", unix.F_OK, 0))
}

func (s *handoverSite) testHeldLock(t *testing.T) {
	for _, how := range []string{"ofd", "flock"} {
		a, b := s.newAccount(t)
		succeeds(t, writeSynced(a.path("index"), "index"))
		a.takeOver()
		holder, other := a.open("index"), b.open("index")
		succeeds(t, setLock(holder, how, unix.F_WRLCK, 0, 0))
		for range 10 { // several idle times
			succeeds(t, b.toggleFlag())
			time.Sleep(20 * time.Millisecond)
			if err := setLock(other, how+"-try", unix.F_WRLCK, 0, 0); !errors.Is(err, unix.EAGAIN) {
				t.Fatalf("%s lock that an idle host holds: got %v, want EAGAIN", how, err)
			}
		}
		succeeds(t, setLock(holder, how, unix.F_UNLCK, 0, 0))
		b.takeFrom(a)
		succeeds(t, setLock(other, how, unix.F_WRLCK, 0, 0))
		if err := setLock(holder, how+"-try", unix.F_WRLCK, 0, 0); !errors.Is(err, unix.EAGAIN) {
			t.Fatalf("%s lock that was granted under the delegation: got %v, want EAGAIN", how, err)
		}
	}
}

func (s *handoverSite) testLocksOnly(t *testing.T) {
	a, b := s.newAccount(t)
	f, releases := b.open("work/message"), a.stats().Releases
	lockAndUnlock := func() {
		succeeds(t, errors.Join(setLock(f, "ofd", unix.F_WRLCK, 0, 0), setLock(f, "ofd", unix.F_UNLCK, 0, 0)))
	}
	harness.Eventually(t, "the idle host releases the account", func() bool {
		lockAndUnlock()
		return a.stats().Releases > releases
	})
	lockAndUnlock()
	recalls := b.stats().Recalls
	a.wantFile("work/message", "message")
	if b.stats().Recalls == recalls {
		t.Error("the host that takes locks had no delegation")
	}
}

func (s *handoverSite) testBackup(t *testing.T) {
	for _, words := range [][]string{{"du", "-s"}, {"tar", "-cf", "-"}} {
		a, b := s.newAccount(t)
		a.deliver("mail")
		b.takeFrom(a)
		third := a.on(s.restricted)
		_, err := exec.CommandContext(t.Context(), words[0], append(words[1:], third.path(""))...).Output()
		succeeds(t, err)
		b.takeFrom(third)
	}
}

func (s *handoverSite) testSimultaneous(t *testing.T) {
	a, b := s.newAccount(t)
	releases := func() uint64 { return a.stats().Releases + b.stats().Releases }
	before := releases()
	var hosts errgroup.Group
	var over atomic.Bool
	for _, m := range []mailbox{a, b} {
		hosts.Go(func() error {
			defer over.Store(true)
			// Each pause exceeds the idle time, so only the back-off prevents a release in each round.
			for i := 0; i < 30 && !over.Load(); i++ {
				if err := deliver(m.path(""), fmt.Sprint(m.host.name, i), []byte("mail")); err != nil {
					return err
				}
				time.Sleep(70 * time.Millisecond)
			}
			return nil
		})
	}
	succeeds(t, hosts.Wait())
	if n := releases() - before; n > 8 {
		t.Errorf("hosts that work at the same time made %d releases", n)
	}
	b.takeOver()
}
