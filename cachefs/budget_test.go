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

// stalledUploads is a store whose data pool waits for the test.
type stalledUploads struct {
	*storetest.Store
	resume chan struct{}
}

func (s stalledUploads) PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error {
	<-s.resume
	return s.Store.PutChunk(ctx, id, data)
}

func TestStalledLargeFilesLeaveMemoryForSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const dirtyMax = 4 * objstore.ChunkSize
		store := stalledUploads{storetest.New(), make(chan struct{})}
		fs, err := New(store, Options{DirtyMax: dirtyMax, DirtyPerFile: 2 * objstore.ChunkSize})
		if err != nil {
			t.Fatal(err)
		}
		b := &bench{t, t.Context(), store.Store, fs}
		var writers sync.WaitGroup
		write := func(name string, block, size int) (written *bool) {
			_, h := b.create(name)
			written = new(bool)
			writers.Go(func() {
				defer h.Release()
				var err error
				for off := 0; off < size && err == nil; off += block {
					_, err = h.Write(b.ctx, make([]byte, block), uint64(off), WriteOptions{})
				}
				if err = errors.Join(err, h.Fsync(b.ctx)); err != nil {
					t.Error(err)
				}
				*written = true
			})
			synctest.Wait()
			return written
		}
		for i := range 3 {
			if *write(fmt.Sprint("attachment", i), 1<<20, dirtyMax) {
				t.Error("a large file has not stalled")
			}
		}
		if !*write("message", 4000, 4000) {
			t.Error("a small file waits for the large ones")
		}
		close(store.resume)
		writers.Wait()
		if err := fs.Close(); err != nil || fs.budget.peak > dirtyMax {
			t.Errorf("the buffers took %d bytes; close: %v", fs.budget.peak, err)
		}
	})
}
