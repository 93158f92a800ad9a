package ship

import (
	"context"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// churningStore replaces a chunk twice in every catch-up. It returns its log entry by
// entry, as for a large log, so each pass meets a chunk that is already deleted.
type churningStore struct {
	*liveStore
	id objstore.ChunkID
}

func (s *churningStore) CatchUp(context.Context) error {
	s.id = s.rewrite(s.rewrite(s.id))
	return nil
}

func (s *churningStore) ReadLog(from, _ uint64, room int) ([]volume.Delta, uint64, error) {
	return s.liveStore.ReadLog(from, from+1, room)
}

func TestBackupIgnoresFreedChunks(t *testing.T) {
	b := newBackupBench(t)
	src := &churningStore{b.liveStore, b.add()}
	b.afterPic = func() { src.id = b.rewrite(src.id) }
	backup, err := WriteBackup(t.Context(), src, b.opt)
	must(t, err)
	if backup.Unreadable != 0 {
		t.Errorf("%d chunks are unreadable", backup.Unreadable)
	}
	stored, err := listObjects(t.Context(), b.opt.Store)
	must(t, err)
	if _, ok := stored[bodyName(src.id, uint32(len(b.chunks[src.id])))]; !ok {
		t.Error("the backup lacks the file's current chunk")
	}
}
