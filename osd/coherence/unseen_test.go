package coherence

import (
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// apply executes a change, and returns its inode.
func (l *leader) apply(c objstore.Change) objstore.Ino {
	l.Lock()
	defer l.Unlock()
	delta, res, err := volume.Apply(l.state, c, 1)
	check(l.t, err)
	_, err = l.Propose(delta)
	check(l.t, err)
	return res.Attr.Ino
}

func TestPurgeOmitsObserversThatNeverSawTheFile(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		create := func(name string) objstore.Ino {
			return l.apply(objstore.Create{Parent: testIno, Name: name, Mode: objstore.ModeRegular | 0o600})
		}
		l.apply(objstore.InitVolume{Vol: testVol, Parent: 1, Mode: 0o755})
		old := create("old")
		active, idle := l.reader(1), l.observer(2)
		purge := func(inos ...objstore.Ino) request {
			return start(t, func() error {
				_, err := l.group.ExcludeOpen(active.ctx(), active.session, objstore.Purge{Vol: testVol, Inos: inos})
				return err
			})
		}
		asks := func(r request, why string) {
			t.Helper()
			r.waits(why)
			idle.Ack(objstore.Ack{Seq: idle.push().Seq})
			r.returns(nil)
		}
		asks(purge(old), "the file is older than the release")

		unseen := create("unseen")
		purge(unseen).returns(nil)
		if got := idle.received(); len(got) > 0 {
			t.Errorf("the observer received %+v", got)
		}
		asks(purge(unseen, old), "one file is older than the release")
		asks(start(t, func() error {
			_, err := l.group.probeLockFile(active.ctx(), active.session, unseen)
			return err
		}), "only purges omit observers")

		check(t, idle.read())
		asks(purge(unseen), "the release has ended")
		check(t, idle.release())
		asks(purge(unseen), "the client may have opened the file between its releases")
	})
}
