package fusefs

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// If the lookup of the target had used the only restart, the change would hold the mount's lock.
func TestMoveWithSlowLookupAndSlowChange(t *testing.T) {
	for name, replaces := range map[string]bool{"absent target": false, "existing target": true} {
		t.Run(name, func(t *testing.T) {
			m := mountStalling(t)
			target := m.at("alice") + strings.Repeat("/.", 600) + "/new/1.mx"
			if replaces {
				m.check(os.WriteFile(target, []byte("replaced"), 0o600))
			}
			before := m.ask("restarts")
			p := m.stall("Lookup 1.mx", func() error { return unix.Rename(m.at("alice/tmp/a"), target) })
			harness.Eventually(t, "the call restarts", func() bool { return m.ask("restarts") != before })
			m.othersContinue()
			m.ask("stall Rename")
			m.awaitAnswer("blocked", "1")
			m.othersContinue()
			m.ask("release")
			m.check(m.result("the rename", p))
			if got, want := m.tree("alice"), edit("-tmp/a=a new/1.mx=a"); got != want {
				t.Errorf("the account has\n%s, want\n%s", got, want)
			}
		})
	}
}

// Each of these calls needs the true result of its slow lookup.
func TestOnlyTheTargetOfAMoveIsSkipped(t *testing.T) {
	for _, c := range []struct {
		name string
		call func(a string) error
		want error
	}{
		{"source of the same name", func(a string) error { return unix.Rename(a+"/new/1.mx", a+"/tmp/1.mx") }, nil},
		{"exchange", func(a string) error {
			return unix.Renameat2(unix.AT_FDCWD, a+"/tmp/a", unix.AT_FDCWD, a+"/new/1.mx", unix.RENAME_EXCHANGE)
		}, nil},
		{"another user's file in a sticky directory", func(a string) error {
			dir, err := unix.Open(a, unix.O_PATH|unix.O_CLOEXEC, 0)
			if err == nil {
				err = errors.Join(unix.Chmod(a+"/tmp", 0o777), unix.Chmod(a+"/new", 0o1777), unix.Setfsuid(5000))
			}
			if err != nil {
				return errors.New(err.Error()) // never the expected error
			}
			return errors.Join(unix.Renameat(dir, "tmp/a", dir, "new/1.mx"), unix.Close(dir))
		}, unix.EPERM},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := mountStalling(t)
			m.check(os.WriteFile(m.at("alice/new/1.mx"), []byte("message"), 0o600))
			before := m.ask("restarts")
			p := m.stall("Lookup 1.mx", func() error { return c.call(m.at("alice")) })
			harness.Eventually(t, "the call restarts", func() bool { return m.ask("restarts") != before })
			m.ask("release")
			if err := m.result("the rename", p); !errors.Is(err, c.want) || !strings.Contains(m.tree("alice"), "=message") {
				t.Errorf("got %v, want %v; the account has %s", err, c.want, m.tree("alice"))
			}
		})
	}
}
