package coherence

import (
	"testing"

	"pillarbox/objstore"
)

func TestRelocationKeepsTheDelegation(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		host, worker := l.reader(1), l.connect(2)
		host.propose(objstore.Request{})
		l.commit()
		delegation := host.borrow()
		expect(t, l.group.AdmitRelocation(worker.ctx(), testVol), objstore.Fenced)
		check(t, l.group.Join(worker.ctx()))
		check(t, l.group.AdmitRelocation(worker.ctx(), testVol))
		if got := host.received(); len(got) > 0 || delegation == 0 || host.borrow() != delegation {
			t.Errorf("delegation %d: the host received %+v", delegation, got)
		}
		if !l.group.MayChange(2) || !l.group.exclusive(testVol, 1) {
			t.Error("the worker must have a lease, and must not be tracked")
		}
	})
}

func TestRelocationWaitsForTheOwnersReplay(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		l.reader(1).propose(objstore.Request{})
		check(t, l.group.Join(l.connect(2).ctx()))
		l.commit()
		next := l.failover()
		host, worker := next.connect(1), next.connect(2)
		_, err := next.group.Reclaim(worker.ctx(), nil, nil)
		check(t, err)
		move := start(t, func() error { return next.group.AdmitRelocation(worker.ctx(), testVol) })
		move.waits("the owner has not replayed its changes")
		_, err = next.group.Reclaim(host.ctx(), []objstore.VolumeID{testVol}, nil)
		check(t, err)
		move.returns(nil)
	})
}
