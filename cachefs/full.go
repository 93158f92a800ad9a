package cachefs

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
)

// fullPeriod is how long the store counts as full after it has refused a change.
// A success does not end it, because that can come from another OSD.
const fullPeriod = 10 * time.Minute

// lastRefusal is the time at which the store last had no space.
type lastRefusal struct{ at atomic.Pointer[time.Time] }

func (r *lastRefusal) note(err error) {
	if errors.Is(err, objstore.NoSpace) {
		r.at.Store(new(time.Now()))
	}
}

func (r *lastRefusal) isRecent() bool {
	at := r.at.Load()
	return at != nil && time.Since(*at) < fullPeriod
}

// apply sends a change to the store, and notices if that is full.
func (fs *FS) apply(ctx context.Context, c objstore.Change, p objstore.Promise) (objstore.Result, error) {
	r, err := fs.store.Apply(ctx, c, p)
	fs.noSpace.note(err)
	return r, err
}

// writesThrough reports whether each write must be committed before it returns. A mail server
// handles a failed write to an index, but not one that succeeds and is then lost.
func (f *file) writesThrough() bool {
	return f.fs.noSpace.isRecent() && f.fs.mutable.has(f.ino)
}

// commitOrUndo commits a write to a range that was clean. If there is no space, it discards the write.
func (f *file) commitOrUndo(ctx context.Context, off, end uint64) error {
	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	_, err := f.flushLocked(ctx, f.fs.promise())
	if errors.Is(err, objstore.NoSpace) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.free(f.dirty.cutOut(off, end))
		f.size = max(f.csize, f.dirtyEnd())
		f.setPending(len(f.dirty) > 0)
		f.fs.dropPages(f.ino)
	}
	return err
}
