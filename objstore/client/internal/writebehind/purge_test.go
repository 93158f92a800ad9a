package writebehind

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/volume"
)

// recordingLeader notes the level of each request.
type recordingLeader struct{ levels []objstore.Promise }

func (l *recordingLeader) ToLeader(ctx context.Context, _ uint32, op func(context.Context, Leader, uint64) error) error {
	return op(ctx, l, 0)
}

func (l *recordingLeader) Sync(context.Context, uint32) error {
	l.levels = append(l.levels, objstore.Committed)
	return nil
}

func (l *recordingLeader) ApplyMade(_ context.Context, _ uint32, _ objstore.Request, list []objstore.Made, level objstore.Promise, ordered func([]objstore.Outcome)) error {
	l.levels = append(l.levels, level)
	outcomes := make([]objstore.Outcome, len(list))
	for i, m := range list {
		if outcomes[i].Next = distantNext; !Independent(m.Change) {
			outcomes[i].Ino = createdFile
		}
	}
	ordered(outcomes)
	return nil
}

var createdFile = objstore.VolumeRoot(1) + 1

// creatingCache gives each change the inode createdFile.
type creatingCache struct{ distantLeader }

func (creatingCache) Execute(*lease.Stream, uint64, objstore.Change, int64) (f volume.Foreseen, _ error) {
	f.Attr.Ino, f.Next = createdFile, distantNext
	return f, nil
}

func TestPurgeLockFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, leader := newModel(t, 0), &recordingLeader{}
		defer m.stop()
		m.q.cfg.Cache, m.q.cfg.Router = creatingCache{}, leader
		create := func(name string) {
			if _, handled, err := m.q.Execute(t.Context(), objstore.Create{Parent: createIn1.Parent, Name: name}, objstore.Ordered, lease.Pin{}); !handled || err != nil {
				t.Fatalf("%s was not created locally: %v", name, err)
			}
		}
		purge := func(what string, want bool) {
			if got := m.q.PurgeLockFile(createdFile); got != want {
				t.Fatalf("the purge of %s: got %v, want %v", what, got, want)
			}
		}
		acquire(m)
		create("message")
		purge("a message", false)
		create("dovecot-uidlist.lock")
		purge("a lock file", true)
		time.Sleep(time.Second)
		if synctest.Wait(); !slices.Equal(leader.levels, []objstore.Promise{objstore.Committed}) {
			t.Errorf("the leader has received %v, want one request that commits", leader.levels)
		}

		create("dovecot-uidlist.lock")
		time.Sleep(time.Second)
		purge("a lock file after its commit", true)
		if m.q.Discard(0, func(objstore.VolumeID) bool { return true }); m.q.Lost(1).Times != 0 {
			t.Error("a discarded purge counts as a lost change")
		}

		create("dovecot-uidlist.lock")
		time.Sleep(time.Second)
		m.q.Revoke(1)
		acquire(m)
		purge("a lock file of an earlier delegation", false)
	})
}
