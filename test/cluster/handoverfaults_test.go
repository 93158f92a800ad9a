package cluster

import (
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// leaderOf returns the primary OSD of an account, which leads it in a healthy cluster.
func (s *handoverSite) leaderOf(m mailbox) *daemon {
	m.t.Helper()
	var where struct {
		Meta struct {
			OSDs []int `json:"osds"`
		} `json:"meta"`
	}
	succeeds(m.t, json.Unmarshal([]byte(s.run("where", "--format", "json", m.path(""))), &where))
	return s.osdDaemons()[where.Meta.OSDs[0]]
}

// workThrough changes flags without a pause before, during and after a fault. No change may fail.
func (m mailbox) workThrough(fault func()) {
	m.t.Helper()
	var work errgroup.Group
	var over atomic.Bool
	var toggles atomic.Int64
	defer over.Store(true)
	work.Go(func() (err error) {
		defer over.Store(true)
		for ; err == nil && !over.Load(); toggles.Add(1) {
			err = m.toggleFlag()
		}
		return err
	})
	progress := func() {
		from := toggles.Load()
		harness.Eventually(m.t, "flag changes continue", func() bool { return over.Load() || toggles.Load() > from+5 })
	}
	progress()
	fault()
	progress()
	over.Store(true)
	succeeds(m.t, work.Wait())
	succeeds(m.t, syncDir(m.path("work")))
}

func (s *handoverSite) testReload(t *testing.T) {
	a, b := s.newAccount(t)
	succeeds(t, writeSynced(a.path("index"), "old"))
	f, events := a.open("index"), watch(t, a.path("new"))
	b.takeFrom(a)
	b.workThrough(func() { s.run("reload", s.a.point) })
	b.takeOver()
	b.deliver("mail")
	awaitEvents(t, events, "CREATE mail")
	succeeds(t, writeSynced(b.path("index"), "new"))
	s.run("reload", s.b.point)
	got := make([]byte, 3)
	if _, err := f.ReadAt(got, 0); err != nil || string(got) != "new" {
		t.Errorf("an open file contains %q after the reloads: %v", got, err)
	}
	a.takeOver()
}

// testRestricted includes a failover, in which the new leader must check the restriction
// of replayed changes without waiting for that replay.
func (s *handoverSite) testRestricted(t *testing.T) {
	a, _ := s.newAccount(t)
	restricted, leader := a.on(s.restricted), s.leaderOf(a)
	events := watch(t, restricted.path("new"))
	a.takeFrom(restricted)
	a.deliver("mail")
	awaitEvents(t, events, "CREATE mail")
	restricted.takeFrom(a)
	restricted.workThrough(leader.Kill)
	restricted.deliver("late")
	restricted.takeOver()
	a.wantFile("new/late", "late")
	a.wantFile("work/message", "message")
	s.restart(leader)
	s.healthy(3)
}

func (s *handoverSite) testLeaderKilled(t *testing.T) {
	harness.Long(t)
	for _, released := range []bool{true, false} {
		a, b := s.newAccount(t)
		leader := s.leaderOf(a)
		a.deliver("first")
		events := watch(t, a.path("new"))
		if released {
			b.takeFrom(a)
		}
		b.workThrough(leader.Kill)
		b.takeOver()
		b.deliver("second")
		awaitEvents(t, events, "CREATE second")
		a.wantFile("new/first", "first")
		a.wantFile("new/second", "second")
		a.takeFrom(b)
		s.restart(leader)
		s.healthy(3)
	}
}

func (s *handoverSite) testMountFrozen(t *testing.T) {
	harness.Long(t)
	for _, released := range []bool{true, false} {
		a, b := s.newAccount(t)
		succeeds(t, writeSynced(a.path("index"), "old"))
		a.wantFile("index", "old")
		if released {
			b.takeFrom(a)
		}
		func() {
			s.a.daemon.Freeze()
			defer s.a.daemon.Thaw()
			b.takeOver() // without a release, A's lease must expire first
			succeeds(t, writeSynced(b.path("index"), "new"))
		}()
		a.wantFile("index", "new")
		a.takeFrom(b)
	}
}

func (s *handoverSite) testMountKilled(t *testing.T) {
	harness.Long(t)
	a, b := s.newAccount(t)
	a.deliver("first")
	b.takeFrom(a)
	b.workThrough(s.a.daemon.Kill)
	b.deliver("second")
	if err := unix.Unmount(s.a.point, unix.MNT_DETACH); !errors.Is(err, unix.EINVAL) {
		succeeds(t, err)
	}
	_, s.a.daemon = s.mount("a")
	a.wantFile("new/first", "first")
	a.wantFile("new/second", "second")
	a.takeFrom(b)
}
