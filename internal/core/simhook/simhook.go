// Package simhook lets a simulator control the OSDs in its process: their thresholds,
// their wall clocks and their death. An OSD finds its hook by its directory, and has
// none in production.
package simhook

import (
	"bytes"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/objstore/compress"
)

// Prepare creates the process's shared codecs. Call it before the first synctest bubble,
// because a channel that is made in one bubble cannot be used in another.
func Prepare() {
	block := bytes.Repeat([]byte("A"), 1024) // compressible base64 uses every codec
	frame, _ := compress.Base64.Append(nil, block)
	if err := compress.Expand(block, frame); err != nil {
		panic(err) // the block always compresses
	}
}

// Limits replace thresholds of an OSD. A zero field keeps the production value.
type Limits struct {
	Linger     time.Duration // of freed chunks on a primary site
	EraseEvery time.Duration // between erasure passes, while there are deletions
	FlushEvery time.Duration
	FlushSoft  int64 // unflushed bytes that start a flush
	FlushHard  int64 // unflushed bytes at which changes wait
	LayerKeys  int   // unflushed keys of one group at which changes wait

	KeepEntries uint64 // of the Raft log, for followers that are behind
	KeepBytes   int    // the same for followers that are unreachable

	WALSegment   int64 // bytes after which the WAL starts a new segment, if it can get one
	ChunkSegment int64 // bytes of a chunk segment
	MemTable     int64 // bytes of a memtable of the database; at least 1 MiB

	TransferBytes int   // of a response and of a staged batch in a snapshot transfer
	BatchItems    int64 // of a database batch in a snapshot transfer or a removal
}

// OSD is the hook of one directory. A nil *OSD has no limits and the system's clock.
type OSD struct {
	dir    string
	limits Limits
	offset atomic.Int64
	kill   atomic.Pointer[func(drain func()) error]
}

var hooks sync.Map // *OSD by directory

// Register creates the hook for all later opens of a directory.
func Register(dir string, l Limits) *OSD {
	h := &OSD{dir: filepath.Clean(dir), limits: l}
	hooks.Store(h.dir, h)
	return h
}

// Unregister undoes Register.
func (h *OSD) Unregister() { hooks.CompareAndDelete(h.dir, h) }

// For returns the hook of a directory, or nil.
func For(dir string) *OSD {
	if h, ok := hooks.Load(filepath.Clean(dir)); ok {
		return h.(*OSD)
	}
	return nil
}

// Limits returns the registered limits.
func (h *OSD) Limits() Limits {
	if h == nil {
		return Limits{}
	}
	return h.limits
}

// SetClockOffset shifts the OSD's wall clock. Its timers are not affected.
func (h *OSD) SetClockOffset(d time.Duration) { h.offset.Store(int64(d)) }

// ClockOffset returns the shift of the OSD's wall clock.
func (h *OSD) ClockOffset() time.Duration {
	if h == nil {
		return 0
	}
	return time.Duration(h.offset.Load())
}

// Now returns the time on the OSD's wall clock.
func (h *OSD) Now() time.Time { return time.Now().Add(h.ClockOffset()) }

// OnKill is called by an OSD as it opens.
func (h *OSD) OnKill(kill func(drain func()) error) {
	if h != nil {
		h.kill.Store(&kill)
	}
}

// Kill ends the latest writable OSD of the directory without a flush, and leaves no
// goroutine of it. That includes an OSD that has closed or has failed to open, but Open
// and Close must have returned. Stop the disk first, so that the OSD writes nothing more.
//
// Kill cancels the OSD's work and then calls drain, unless that is nil. When drain
// returns, no call of the OSD's methods may be running or start later.
func (h *OSD) Kill(drain func()) error {
	if drain == nil {
		drain = func() {}
	}
	if kill := h.kill.Swap(nil); kill != nil {
		return (*kill)(drain)
	}
	drain()
	return nil
}
