package fusefs

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

const carolUID = 5000

// mountWithUncachedAccount gives carol's account to carolUID, and drops it from the kernel's cache.
// It also returns a descriptor of the mount point.
func mountWithUncachedAccount(t *testing.T) (stallingMount, int) {
	t.Helper()
	m := mountStalling(t)
	m.check(errors.Join(os.Chmod(m.dir, 0o777), os.Chown(m.at("carol"), carolUID, carolUID)))
	top, err := os.Open(m.dir)
	m.check(err)
	t.Cleanup(func() { m.check(top.Close()) })
	m.ask("forget carol")
	return m, int(top.Fd())
}

func TestMoveOfStalledAccount(t *testing.T) {
	for name, c := range map[string]struct {
		uid  int
		want error
	}{"root": {0, nil}, "owner": {carolUID, nil}, "stranger": {carolUID + 1, unix.EACCES}} {
		t.Run(name, func(t *testing.T) {
			m, top := mountWithUncachedAccount(t)
			m.check(errors.Join(os.Mkdir(m.at("domain"), 0), os.Chmod(m.at("domain"), 0o777)))
			before := m.ask("restarts")
			p := m.stall("account", func() error {
				return errors.Join(unix.Setfsuid(c.uid), unix.Renameat2(top, "carol", top, "domain/carol", unix.RENAME_NOREPLACE))
			})
			harness.Eventually(t, "the move restarts", func() bool { return m.ask("restarts") != before })
			m.othersContinue()
			m.ask("release")
			if err := m.result("the move", p); !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			home := m.at("domain/carol")
			if c.want != nil {
				home = m.at("carol")
			}
			var st unix.Stat_t
			if err := unix.Stat(home, &st); err != nil || st.Uid != carolUID || st.Mode != unix.S_IFDIR|0o755 {
				t.Errorf("%s has owner %d and mode %o: %v", home, st.Uid, st.Mode, err)
			}
		})
	}
}

// The second lookup outdates the permission check of the first caller.
func TestOwnerMayEnterStalledAccount(t *testing.T) {
	m, top := mountWithUncachedAccount(t)
	enter := func() error {
		return errors.Join(unix.Setfsuid(carolUID), unix.Fstatat(top, "carol/absent", &unix.Stat_t{}, 0))
	}
	callers := []*pending{m.stall("account", enter)}
	for range 3 {
		callers = append(callers, start(enter))
		time.Sleep(2 * accountLimit)
	}
	m.ask("release")
	for _, p := range callers {
		if err := m.result("the stat", p); !errors.Is(err, unix.ENOENT) {
			t.Errorf("got %v, want ENOENT", err)
		}
	}
}

// The kernel checks a chmod against its cached owner, without a request.
func TestOwnerMayChmodStalledAccount(t *testing.T) {
	m, top := mountWithUncachedAccount(t)
	p := m.stall("account", func() error {
		return errors.Join(unix.Setfsuid(carolUID), unix.Fchmodat(top, "carol", 0o700, 0))
	})
	time.Sleep(2 * accountLimit)
	m.ask("release")
	m.check(m.result("the chmod", p))
}

// A restart would make the kernel drop the name, and with it the mounts below it.
func TestCachedAccountWaitsWithoutRestart(t *testing.T) {
	m := mountStalling(t)
	time.Sleep(Options{Shared: true}.withDefaults().DirTimeout + stallLimit) // the name expires
	before := m.ask("restarts")
	p := m.stall("Lookup alice", func() error { return unix.Stat(m.at("alice"), &unix.Stat_t{}) })
	time.Sleep(2 * accountLimit)
	if m.ask("restarts") != before {
		t.Error("the call has restarted")
	}
	m.check(m.result("mkdir", start(func() error { return unix.Mkdir(m.at("dave"), 0o755) })))
	m.ask("release")
	m.check(m.result("the stat", p))
}

func TestMkdirOfStalledAccountReportsThatItExists(t *testing.T) {
	m := mountStalling(t)
	m.ask("forget carol")
	p := m.stall("account", func() error { return unix.Mkdir(m.at("carol"), 0o755) })
	time.Sleep(2 * accountLimit)
	m.ask("release")
	if err := m.result("mkdir", p); !errors.Is(err, unix.EEXIST) {
		t.Errorf("got %v, want EEXIST", err)
	}
}
