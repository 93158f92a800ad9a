package lockmgr

import (
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

func TestLockLimit(t *testing.T) {
	m := New(Config{})
	for i := range objstore.Ino(maxGroupLocks) {
		m.table.Set(i, locks.Lock{End: 4})
		m.table.Set(i, locks.Lock{Start: 5, End: 9}) // merges
	}
	check := func(what string, op locks.Op, start, end uint64, fullGroup, want bool) {
		t.Helper()
		r := locks.Request{Op: op, Ino: 1, Lock: locks.Lock{Start: start, End: end}}
		if got := m.admits(r, func(objstore.Ino) bool { return fullGroup }); got != want {
			t.Errorf("%s is admitted: %v, want %v", what, got, want)
		}
	}
	check("a lock", locks.Try, 20, 20, true, false)
	check("an unlock that splits", locks.Unlock, 5, 5, true, false)
	check("an unlock", locks.Unlock, 0, 5, true, true)
	check("a test", locks.Test, 20, 20, true, true)
	check("a lock in another group", locks.Wait, 20, 20, false, true)
	m.table.Clear(0, locks.Owner{}, 0, 9)
	check("a lock after an unlock", locks.Try, 20, 20, true, true)
}
