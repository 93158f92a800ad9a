package fusefs

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func TestSaturation(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name           string
		calls          int
		held, idle     time.Duration
		change, lookup time.Duration
	}{
		{"one distant user", 1000, 100 * ms, 200 * ms, stallLimit, stallLimit},
		{"a busy local network", 10000, 3 * ms, ms, stallLimit, stallLimit},
		{"one call across a pause", 1, 6 * time.Second, 0, stallLimit, stallLimit},
		{"a short burst", 5, 100 * ms, 0, stallLimit, stallLimit},
		{"a queue of distant users", 7, 100 * ms, ms, saturatedLimit, stallLimit},
		{"a queue of stalled calls", 3, stallLimit, ms, saturatedLimit, saturatedLimit},
	} {
		var s saturation
		now := time.Now()
		for range c.calls {
			s.used(now, now.Add(c.held))
			now = now.Add(c.held + c.idle)
		}
		if change, lookup := s.changeLimit(now), s.lookupLimit(now); change != c.change || lookup != c.lookup {
			t.Errorf("%s: the limits are %v and %v, want %v and %v", c.name, change, lookup, c.change, c.lookup)
		}
		if s.changeLimit(now.Add(saturatedFor)) != stallLimit {
			t.Errorf("%s: the saturation does not end", c.name)
		}
	}
}

func (m stallingMount) count(question string) int {
	m.Helper()
	n, err := strconv.Atoi(m.ask(question))
	m.check(err)
	return n
}

// The limits of the calls that queue for a lock must not add up.
func TestManyStalledCallsDelayOthersBriefly(t *testing.T) {
	for _, kind := range []string{"Rename", "Lookup c", "account"} {
		t.Run(kind, func(t *testing.T) {
			m := mountStalling(t)
			var dirs []string
			for i := range 12 {
				dir := m.at("carol", fmt.Sprint(i))
				m.check(errors.Join(os.MkdirAll(dir+"/new", 0o755), os.WriteFile(dir+"/a", nil, 0o600)))
				dirs = append(dirs, dir)
			}
			m.ask("forget carol")
			restarts, stalled, slow := m.count("restarts"), m.count("stalled-restarts"), m.count("slow")
			m.ask("stall " + kind)
			defer m.ask("release")
			var calls []*pending
			for _, dir := range dirs {
				calls = append(calls, start(func() error { return unix.Rename(dir+"/a", dir+"/new/c") }))
			}
			harness.Eventually(t, "all renames restart", func() bool { return m.count("restarts")-restarts >= len(calls) })
			m.check(m.result("another account's work", start(func() error {
				if kind == "account" {
					return unix.Chmod(m.dir, 0o755) // needs the parent's lock
				}
				return unix.Rename(m.at("bob/tmp/a"), m.at("bob/new/a"))
			})))
			if n := m.count("slow") - slow; n > len(calls)/2 {
				t.Errorf("%d of %d calls have held the lock for their full limit", n, len(calls))
			}
			if n := m.count("stalled-restarts") - stalled; n == 0 || n >= len(calls) {
				t.Errorf("%d of %d restarts count as stalled, want only the first few", n, len(calls))
			}
			m.ask("release")
			for _, p := range calls {
				m.check(m.result("a stalled rename", p))
			}
		})
	}
}

// A lookup that has its result must leave the call's only restart to the change.
func TestLateLookupSparesTheRestart(t *testing.T) {
	m := mountStalling(t)
	m.ask("stall Rename")
	defer m.ask("release")
	stalled := start(func() error { return unix.Rename(m.at("alice/tmp/a"), m.at("alice/new", lateName)) })
	harness.Eventually(t, "the rename stalls", func() bool { return m.count("blocked") > 0 })
	m.check(m.result("another account's rename", start(func() error { return unix.Rename(m.at("bob/tmp/a"), m.at("bob/new/a")) })))
	m.ask("release")
	m.check(m.result("the stalled rename", stalled))
}
