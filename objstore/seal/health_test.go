package seal

import (
	"testing"

	"pillarbox/objstore"
)

func TestUnlistedDamageLastsUntilCompleteCheck(t *testing.T) {
	const pool = 2
	var saved []FailedRead
	start := func() *Store {
		s := &Store{}
		s.KeepFailedReads(saved, func(reads []FailedRead) error { saved = reads; return nil })
		return s
	}
	s := start()
	for i := range uint64(maxFailedReads + 1) {
		s.failed.note(objstore.ChunkID{Version: objstore.PooledVersion(pool, 1, i)}, 0, 1, objstore.Corrupt)
	}
	for _, id := range s.failed.list() {
		s.ForgetFailedRead(id)
	}
	s.SetFailedReads(pool+1, nil)
	if s = start(); !s.HasUnlistedDamage(pool) || s.HasUnlistedDamage(pool+1) {
		t.Errorf("after the listed chunks are gone: %v", saved)
	}
	if s.SetFailedReads(pool, nil); start().HasUnlistedDamage(pool) {
		t.Errorf("after a complete check: %v", saved)
	}
}
