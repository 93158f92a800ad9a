package coherence

import (
	"errors"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
	"pillarbox/objstore/volume"
)

// silentReader makes session 1 cache the test volume, and lets its short lease lapse.
func (l *leader) silentReader() {
	c := l.connectShort(1)
	check(l.t, c.read())
	c.silent = true
	l.tick(shortLeaseTicks + 1)
}

func TestSilentSessionKeepsLocksButDelaysNoChange(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		l.pausedOwner()
		other := l.reader(2)
		change := start(t, other.invalidate)
		l.tick(shortLeaseTicks)
		change.waits("the cache is valid")
		l.tick(1)
		change.returns(nil)
		l.tick(graceTicks - shortLeaseTicks - 1)
		expect(t, other.tryLock(), errNotGranted)
		if other.borrow() != 0 || !l.group.AwaitsReclaim() {
			t.Error("a delegation or a leader change would override the silent session's lock")
		}
		l.connectShort(1).reclaim(true, testLock)
		l.tick(graceTicks)
		expect(t, other.tryLock(), errNotGranted)
	})
}

func TestSilentSessionKeepsDelegation(t *testing.T) {
	for name, end := range map[string]func(*leader){
		"until it returns": func(l *leader) {
			back := l.connectShort(1)
			check(l.t, l.group.AdmitReplay(back.ctx(), 1))
			back.reclaim(true)
		},
		"until the grace period ends": func(l *leader) { l.tick(2) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, l *leader) {
				holder, other := l.connectShort(1), l.connect(2)
				holder.borrow()
				holder.silent = true
				read := start(t, other.read)
				l.tick(graceTicks)
				read.waits("the holder may have unsent changes")
				start(t, func() error { return l.group.admitLock(other.ctx(), testVol+1, 2) }).returns(nil)
				end(l)
				read.returns(nil)
			})
		})
	}
}

func TestPurgeAndProbeWaitForSilentSession(t *testing.T) {
	for name, event := range map[string]objstore.Event{"purge": {Kind: objstore.Purged, Ino: testIno}, "probe": locks.ProbeEvent(testIno)} {
		errInUse := errors.New("the file is in use")
		ask := func(t *testing.T, l *leader) request {
			delta, _, err := volume.Apply(l.state, objstore.InitVolume{Vol: testVol, Parent: objstore.VolumeRoot(objstore.RootVolume), Mode: objstore.ModeDir}, 1)
			check(t, err)
			_, err = l.Propose(delta)
			check(t, err)
			l.silentReader()
			r := start(t, func() error {
				open, err := l.group.Invalidate(t.Context(), 2, objstore.Push{Volume: testVol, Events: []objstore.Event{event}})
				if open[testIno] {
					return errInUse
				}
				return err
			})
			l.tick(graceTicks - shortLeaseTicks - 1)
			r.waits("the silent session may use the file")
			return r
		}
		t.Run(name+" and return", func(t *testing.T) {
			run(t, func(t *testing.T, l *leader) {
				r, back := ask(t, l), l.connectShort(1)
				back.reclaim(true)
				back.Ack(objstore.Ack{Seq: back.push().Seq, Busy: []objstore.Ino{testIno}})
				r.returns(errInUse)
			})
		})
		t.Run(name+" and expiry", func(t *testing.T) {
			run(t, func(t *testing.T, l *leader) {
				r := ask(t, l)
				l.tick(2)
				r.returns(nil)
			})
		})
	}
}

func TestProbeOfRemovedLockFileDoesNotWait(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		l.silentReader()
		other := l.reader(2)
		start(t, func() error { return other.lock(locks.Probe) }).returns(nil)
	})
}

func TestSilentSessionLearnsOfOverriddenLockFile(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		holder := l.connectShort(1)
		check(t, holder.read())
		other := l.reader(2)
		probe := start(t, func() error { return other.lock(locks.Probe) })
		holder.Ack(objstore.Ack{Seq: holder.push().Seq, Busy: []objstore.Ino{testIno}})
		probe.returns(errNotGranted)
		holder.silent = true
		l.tick(shortLeaseTicks + 1)

		removal := func(ino objstore.Ino) []objstore.Event {
			return []objstore.Event{{Kind: objstore.Removed, Ino: ino, Type: objstore.ModeRegular, Name: "dovecot-uidlist.lock"}}
		}
		remove := func(ino objstore.Ino) request {
			return start(t, func() error {
				_, err := l.group.Invalidate(t.Context(), 2, objstore.Push{Volume: testVol, Events: removal(ino)})
				return err
			})
		}
		remove(testIno + 1).returns(nil) // its own lock file
		override := remove(testIno)
		override.waits("the holder still relies on its lock")
		if !l.group.AwaitsObservers(2, testVol, removal(testIno)) {
			t.Error("the volume's owner would send only a notice")
		}
		back := l.connectShort(1)
		back.reclaim(true)
		p := back.push()
		if p.Events[0] != removal(testIno)[0] {
			t.Errorf("the holder has received %+v", p)
		}
		back.Ack(objstore.Ack{Seq: p.Seq})
		override.returns(nil)
	})
}
