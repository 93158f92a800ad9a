package client

import (
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/locks"
)

// TestLoans has what a leader says of a loan come in unlucky orders.
func TestLoans(t *testing.T) {
	const pg, vol = 0, objstore.VolumeID(7)
	s := &lease.Stream{}
	request := func(op locks.Op, owner uint64) locks.Request {
		return locks.Request{Op: op, Ino: objstore.VolumeRoot(vol), Lock: locks.Lock{Owner: locks.Owner{ID: owner}, Write: true}}
	}
	lend := func(h *heldLocks, at asked, number uint64) (noted bool) {
		return h.note(pg, at, request(locks.Try, 1), locks.Answer{Granted: true, Loan: number}, s)
	}
	here := func(h *heldLocks, op locks.Op, owner uint64) bool {
		r := request(op, owner)
		_, _, here, _, _ := h.try(&r, s, false)
		return here
	}
	var h heldLocks
	at := h.now(0)
	if held := h.giveBack(vol, loan{s, 5}); len(held) > 0 {
		t.Errorf("has %v", held)
	}
	if lend(&h, at, 5) || here(&h, locks.Try, 2) {
		t.Error("a loan counts that was recalled before its answer came")
	}
	if !lend(&h, h.now(0), 6) || !here(&h, locks.Try, 1) {
		t.Fatal("asks for what it was lent")
	}
	if held := h.giveBack(vol, loan{s, 5}); len(held) != 1 || !here(&h, locks.Test, 2) {
		t.Errorf("a late recall of an earlier loan ends this one; has %v", held)
	}
	if held := h.giveBack(vol, loan{s, 6}); len(held) != 1 || here(&h, locks.Test, 2) {
		t.Errorf("grants locks that are not its own to grant; has %v", held)
	}
	if here(&h, locks.Wait, 2) {
		t.Error("waits for a lock where it has none to grant")
	}
	if lend(&h, h.now(0), 7); here(&h, locks.Test, 2) {
		t.Error("goes by its own table while others wait at the leader")
	}
	h.back(vol)
	if lend(&h, h.now(0), 7); !here(&h, locks.Test, 2) {
		t.Error("asks for what it was lent")
	}
	if h.say(pg, func(objstore.VolumeID) bool { return true }); here(&h, locks.Test, 2) {
		t.Error("a loan of the leader before counts")
	}
}
