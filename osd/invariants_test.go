package osd

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/internal/invariant"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// violation returns the error of a check, which panics with it if invariant.Enabled.
func violation(check func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = r.(error)
		}
	}()
	return check()
}

func TestInvariantChecksFire(t *testing.T) {
	o := open(t, t.TempDir())
	root, pg := initVolume(t, o, 1), o.Map().Group(1)
	ino := deliver(t, o, root, "m", message(100))
	extents, err := o.Extents(t.Context(), pg, ino, 0, 1)
	require(t, err)
	request, write := objstore.Request{Session: 1, Seq: 1}, objstore.Write{Ino: ino}
	_, err = o.Apply(t.Context(), pg, request, objstore.Create{Parent: root, Name: "once", Mode: objstore.ModeRegular}, objstore.Committed)
	require(t, err)
	change := func(r objstore.Request, c objstore.Change, delta ...volume.Write) func() error {
		return func() error {
			return o.View(pg, func(v volume.View) error {
				return checkChange(v, r, c, delta, objstore.Result{Attr: objstore.Attr{Ino: ino}})
			})
		}
	}
	g := &group{storage: raft.NewMemoryStorage(), tail: []place{{index: 1, lsn: 100}}}
	entries := []*raftpb.Entry{{Index: new(uint64(1)), Data: []byte{entryVersion}}, {Index: new(uint64(2))}}
	require(t, g.storage.Append(entries))
	for i, c := range []struct {
		number int
		check  func() error
	}{
		{1, change(objstore.Request{}, write, volume.Write{Key: testKey(2, 0)})},
		{2, change(objstore.Request{}, write, volume.Write{Key: volume.BodyKey(extents[0].Chunk), Value: []byte("other")})},
		{2, change(objstore.Request{}, objstore.Create{Parent: root})},
		{4, func() error { return checkCommitOrder(g, entries[1]) }},
		{4, func() error { return checkExecutionOrder(g, entries[1]) }},
		{5, func() error { return checkFlushable(g, &layer{last: 1}) }},
		{5, func() error { return checkRelease([]*group{g}, 101) }},
		{6, change(request, write)},
		{9, func() error { return checkVote(g, memberID(1)) }},
	} {
		if err := violation(c.check); !errors.Is(err, invariant.ErrViolated) || !strings.HasPrefix(err.Error(), fmt.Sprint("invariant ", c.number, " ")) {
			t.Errorf("case %d: %v, want a violation of invariant %d", i, err, c.number)
		}
	}
}
