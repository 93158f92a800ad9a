package osd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// TestFailedDatabaseRejectsNoChange requires an error for the whole batch. A client gives up a change
// whose outcome is an error, although another leader could apply it.
func TestFailedDatabaseRejectsNoChange(t *testing.T) {
	harness.Long(t)
	t.Parallel()
	for range 10 { // a background scan may have cached the block
		if err := applyOverDamage(t); errors.Is(err, objstore.Unavailable) || t.Failed() {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
	t.Error("no batch has met the damage")
}

// applyOverDamage zeroes the tables of a new cluster, and returns the error of a batch that needs them.
func applyOverDamage(t *testing.T) error {
	f := newFabric(t, 3)
	harness.Eventually(t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	name := func(i int) string { return fmt.Sprintf("%0200d", i) }
	for i := range 1500 { // so that a name is in a block that nothing has read
		_, err := f.apply(objstore.Request{}, create(name(i)))
		require(t, err)
	}
	for id := range 3 {
		f.stop(id) // which writes a table
		f.start(id)
	}
	harness.Eventually(t, "three voters everywhere", f.whole)
	pg := f.m.Group(1)
	o := f.leader(pg)
	l := listen(t, o, 11)
	_, err := o.Apply(l.ctx(t), pg, objstore.Request{Session: 11, Seq: 1}, create("f"), objstore.Committed)
	require(t, err)

	tables, err := filepath.Glob(f.dir + "/*/db/*.sst")
	if err != nil || len(tables) == 0 {
		t.Fatalf("no tables: %v", err)
	}
	for _, table := range tables {
		file, err := os.OpenFile(table, os.O_WRONLY, 0)
		require(t, err)
		info, err := file.Stat()
		require(t, err)
		_, err = file.Write(make([]byte, info.Size()))
		require(t, errors.Join(err, file.Close()))
	}
	list := []objstore.Made{{Seq: 2, When: 1, Change: objstore.Remove{Parent: objstore.VolumeRoot(1), Name: name(1000)}}}
	err = o.ApplyMade(l.ctx(t), pg, objstore.Request{Session: 11, Made: 1}, list, objstore.Ordered, func(out []objstore.Outcome) {
		if out[0].Err != nil {
			t.Errorf("the change is rejected: %v", out[0].Err)
		}
	})
	for id := range 3 {
		f.kill(id)
	}
	return err
}
