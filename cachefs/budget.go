package cachefs

import (
	"context"
	"runtime"
	"sync"
)

// budget bounds the memory in dirty ranges over all files.
type budget struct {
	mu      sync.Mutex // a leaf
	cond    sync.Cond  // used fell, or a reclaimer is done
	used    int64
	peak    int64
	reclaim bool // somebody is flushing files to make room
}

func (b *budget) init() { b.cond.L = &b.mu }

func (b *budget) release(n int64) {
	if n == 0 {
		return
	}
	b.mu.Lock()
	b.used -= n
	b.cond.Broadcast()
	b.mu.Unlock()
}

// smallBuffer is the most that a file may buffer while it uses the reserve.
const smallBuffer = 256 << 10

// memLimit returns the part of the budget that is open to a file with so many buffered bytes. The rest is a reserve, so
// that the attachments of stalled accounts do not stop the indexes and ordinary mail of the others.
func (o *Options) memLimit(buffered int64) int64 {
	if buffered <= smallBuffer {
		return o.DirtyMax
	}
	return min(o.DirtyMax, max(o.DirtyMax-o.DirtyMax/8, o.DirtyPerFile))
}

// acquire reserves n bytes, waiting while buffers go out. One waiter at a time
// flushes files; when it cannot make room its error is returned.
func (fs *FS) acquireMem(ctx context.Context, n, limit int64) error {
	b := &fs.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.used > 0 && b.used+n > limit {
		if b.reclaim {
			b.cond.Wait()
			continue
		}
		b.reclaim = true
		before := b.used
		b.mu.Unlock()
		err := fs.reclaim(ctx)
		b.mu.Lock()
		b.reclaim = false
		b.cond.Broadcast()
		if err != nil && b.used >= before {
			return err
		}
	}
	b.used += n
	b.peak = max(b.peak, b.used)
	return nil
}

// reclaim brings the file with most dirty bytes one step towards clean.
func (fs *FS) reclaim(ctx context.Context) error {
	var victim *file
	most := int64(0)
	for _, f := range fs.table.all() {
		if m := f.mem.Load(); m > most {
			victim, most = f, m
		}
	}
	if victim == nil {
		runtime.Gosched() // others have reserved and will write at once
		return nil
	}
	return victim.shrink(ctx)
}
