package osd

import (
	"fmt"
	"testing"

	"pillarbox/objstore"
	"pillarbox/osd/wal"
	"pillarbox/test/harness"
)

// TestReplayLargerThanLogEntry replays a batch whose key writes exceed one WAL record.
func TestReplayLargerThanLogEntry(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg := f.m.Group(1)
	o := f.leader(pg)
	l := listen(t, o, 11)
	file, err := o.Apply(l.ctx(t), pg, objstore.Request{Session: 11, Seq: 1}, create("f"), objstore.Committed)
	if err != nil {
		t.Fatal(err)
	}
	list := make([]objstore.Made, wal.MaxPayload/objstore.MaxXattr+1)
	for i := range list {
		c := objstore.SetXattr{Ino: file.Attr.Ino, Name: fmt.Sprint("user.", i), Value: make([]byte, objstore.MaxXattr)}
		list[i] = objstore.Made{Seq: uint64(i + 2), When: 1, Change: c}
	}
	err = o.ApplyMade(l.ctx(t), pg, objstore.Request{Session: 11, Made: 1}, list, objstore.Committed, func(out []objstore.Outcome) {
		for i := range list {
			if out[i].Err != nil {
				t.Errorf("change %d: %v", i, out[i].Err)
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if names, err := o.ListXattr(l.ctx(t), pg, file.Attr.Ino); err != nil || len(names) != len(list) {
		t.Errorf("%d attributes (%v), want %d", len(names), err, len(list))
	}
}
