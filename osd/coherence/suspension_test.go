package coherence

import (
	"slices"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

var bothVolumes = []objstore.VolumeID{testVol, testVol + 1}

// connectShort connects a client that has a short lease.
func (l *leader) connectShort(session uint64) *testClient {
	c := l.connect(session)
	c.ShortenLease()
	return c
}

// pausedOwner makes session 1 own and lock the test volume, and then fall silent.
func (l *leader) pausedOwner() {
	c := l.connectShort(1)
	check(l.t, c.tryLock())
	c.propose(objstore.Request{Session: 1})
	c.silent = true
}

func (c *testClient) resume(vols []objstore.VolumeID, conflicts ...objstore.VolumeID) {
	c.l.t.Helper()
	if got, err := c.l.group.Resume(c.ctx(), vols); err != nil || !slices.Equal(got, conflicts) {
		c.l.t.Fatalf("resume: conflicts %v and error %v, want %v", got, err, conflicts)
	}
}

func (c *testClient) reclaim(valid bool, held ...locks.Held) {
	c.l.t.Helper()
	if known, err := c.l.group.Reclaim(c.ctx(), bothVolumes, held); err != nil || known != valid {
		c.l.t.Fatalf("reclaim: valid %t and error %v, want %t", known, err, valid)
	}
}

func TestPausedSessionResumes(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		l.pausedOwner()
		other := l.connect(2)
		l.tick(3 * LeaseTicks)
		check(t, l.group.BeginRead(other.ctx(), testVol+2))
		if l.committed[string(SessionKey(1))] != nil || !l.group.MayChange(1) || l.removals.Load() != 0 {
			t.Fatal("a suspended session must lose its record, but not its uploads and open files")
		}
		back := l.connectShort(1)
		back.reclaim(false)
		back.resume(bothVolumes)
		lock := start(t, other.tryLock)
		lock.waits("the owner has not replayed")
		check(t, l.group.AdmitReplay(back.ctx(), 1))
		back.reclaim(true, testLock)
		lock.returns(errNotGranted)
		if l.group.Owner(testVol) != 1 || l.committed[string(SessionKey(1))] == nil {
			t.Error("the session's records are not restored")
		}
	})
}

func TestNeededVolumeIsNotResumed(t *testing.T) {
	for name, use := range map[string]func(*leader, *testClient){
		"a later read": func(l *leader, other *testClient) {
			l.tick(graceTicks + 2)
			check(l.t, other.read())
		},
		"a waiting change": func(l *leader, other *testClient) {
			l.tick(graceTicks + 1)
			change := start(l.t, other.invalidate)
			change.waits("the session is being removed")
			l.tick(1)
			change.returns(nil)
		},
		"a waiting lock": func(l *leader, other *testClient) {
			l.tick(graceTicks)
			lock := start(l.t, other.waitLock)
			l.tick(2)
			lock.returns(nil)
		},
		"a delegation": func(l *leader, other *testClient) {
			l.tick(graceTicks + 2)
			l.group.delegate(testVol, other.lease)
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, l *leader) {
				l.pausedOwner()
				use(l, l.reader(2))
				back := l.connectShort(1)
				for range 2 { // the first response may be lost
					back.resume(bothVolumes, testVol)
					back.reclaim(false)
				}
				back.resume(bothVolumes[1:])
				back.reclaim(true)
				if l.group.Owner(testVol) != 0 || l.committed[string(OwnerKey(testVol))] != nil {
					t.Error("the session still owns the volume")
				}
			})
		})
	}
}

func TestSuspensionEnds(t *testing.T) {
	for name, end := range map[string]func(*leader) *leader{
		"in time":              func(l *leader) *leader { l.tick(suspensionTicks); return l },
		"with a leader change": (*leader).failover,
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, l *leader) {
				l.pausedOwner()
				l.tick(2 * LeaseTicks)
				l = end(l)
				_, err := l.group.Resume(l.connectShort(1).ctx(), bothVolumes)
				expect(t, err, objstore.Fenced)
				l.tick(1)
				if l.group.MayChange(1) || l.committed[string(OwnerKey(testVol))] != nil || l.removals.Load() != 1 {
					t.Error("a part of the session remains")
				}
			})
		})
	}
}
