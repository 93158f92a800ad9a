package lockmgr

import (
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

func TestReclaimEndsDelegations(t *testing.T) {
	c := newDelegatedClient(t)
	if turn, held := c.BeginTurn(0, allVolumes); turn != 1 || len(held) != 1 {
		t.Errorf("turn %d reclaims %v", turn, held)
	}
	c.expect(writeLock(locks.Test, 1), true, 1)
}

func TestExpireDropsSelectedLocks(t *testing.T) {
	c, other := newFakeClient(t), writeLock(locks.Try, 1)
	other.Ino = objstore.VolumeRoot(testVolume + 1)
	c.expect(writeLock(locks.Try, 1), true, 1)
	c.expect(other, true, 1)
	c.Expire(func(v objstore.VolumeID) bool { return v == testVolume })
	if c.InUse(testVolume) || !c.Lost(testIno) || !c.Locked(other.Ino) || c.Lost(other.Ino) {
		t.Errorf("held: %v, lost: %v", c.Export().Held, c.lost)
	}
	if c.ClearLost(allVolumes); c.Lost(testIno) {
		t.Error("the lock is still reported as lost")
	}
}

func TestHandoverKeepsLocksAndTurns(t *testing.T) {
	old, next := newDelegatedClient(t), newFakeClient(t)
	last, _ := old.BeginTurn(0, allVolumes)
	next.Restore(old.Export())
	if turn, held := next.BeginTurn(0, allVolumes); turn <= last || len(held) != 1 {
		t.Errorf("turn %d follows turn %d, and reclaims %v", turn, last, held)
	}
}
