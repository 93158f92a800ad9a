package cachefs

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"pillarbox/cachefs/storetest"
	"pillarbox/objstore"
)

// unreachablePool is a store that refuses every upload.
type unreachablePool struct{ *storetest.Store }

func (unreachablePool) PutChunk(context.Context, objstore.ChunkID, []byte) error {
	return objstore.Unavailable
}

func TestOnlyIncomingMessagesAreOvertaken(t *testing.T) {
	root := objstore.VolumeRoot(objstore.RootVolume)
	for name, want := range map[string]error{
		"1798730409.M569373P1645.mx1":   nil,
		"1798730409.P1645.mx1":          nil,
		".temp.1798730409.P16Q0M93.mx1": nil,
		"dovecot.index.tmp":             objstore.Unavailable,
		"1798730409.log":                objstore.Unavailable,
	} {
		store := unreachablePool{storetest.New()}
		fs, err := New(store, Options{})
		if err != nil {
			t.Fatal(err)
		}
		fs.SetKernel(&slowKernel{})
		b := &bench{t, t.Context(), store.Store, fs}
		rename := func(from string) error {
			return fs.Rename(b.ctx, objstore.Rename{OldParent: root, OldName: from, NewParent: root, NewName: "new"})
		}
		_, small := b.create("small")
		_, large := b.create(name)
		if _, err := large.Write(b.ctx, make([]byte, 2*objstore.ResidentMax), 0, WriteOptions{}); err != nil {
			t.Fatal(err)
		}
		if err := rename("small"); !errors.Is(err, want) {
			t.Errorf("another rename beside %s: got %v, want %v", name, err, want)
		}
		if err := rename(name); !errors.Is(err, objstore.Unavailable) {
			t.Errorf("%s is renamed without its data: %v", name, err)
		}
		if err := fs.Remove(b.ctx, objstore.Remove{Parent: root, Name: name}); !errors.Is(err, want) {
			t.Errorf("removing %s: got %v, want %v", name, err, want)
		}
		small.Release()
		large.Release()
		if err := fs.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestStalledPoolLeavesSlotsForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slots uploadSlots
		var uploads sync.WaitGroup
		done := make(chan int, 2)
		release := slots.take(1, 1)
		for _, pool := range []int{1, 2} {
			uploads.Go(func() { slots.take(pool, 1)(); done <- pool })
			synctest.Wait()
		}
		release()
		uploads.Wait()
		if order := fmt.Sprint(<-done, <-done); order != "2 1" {
			t.Errorf("the pools have finished in the order %s", order)
		}
	})
}
