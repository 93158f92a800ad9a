package client

import (
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

func TestLockLimit(t *testing.T) {
	var h heldLocks
	for i := range objstore.Ino(maxGroupLocks) {
		h.queue.Set(i, locks.Lock{End: 4})
		h.queue.Set(i, locks.Lock{Start: 5, End: 9}) // merges
	}
	check := func(what string, op locks.Op, start, end uint64, fullGroup, want bool) {
		t.Helper()
		r := locks.Request{Op: op, Ino: 1, Lock: locks.Lock{Start: start, End: end}}
		if got := h.admits(r, func(objstore.Ino) bool { return fullGroup }); got != want {
			t.Errorf("%s is admitted: %v, want %v", what, got, want)
		}
	}
	check("a lock", locks.Try, 20, 20, true, false)
	check("an unlock that splits", locks.Unlock, 5, 5, true, false)
	check("an unlock", locks.Unlock, 0, 5, true, true)
	check("a test", locks.Test, 20, 20, true, true)
	check("a lock in another group", locks.Wait, 20, 20, false, true)
	h.queue.Clear(0, locks.Owner{}, 0, 9)
	check("a lock after an unlock", locks.Try, 20, 20, true, true)
}
