package restart

import (
	"encoding/binary"
	"hash/fnv"
	"sync/atomic"
	"time"
)

// Journal lists the detached changes in memory that outlives the process. Later releases must
// keep the layout.
type Journal struct{ records [1024]record }

type record struct {
	name   uint64        // the hash of the change's first name
	thread atomic.Uint32 // 0 in a free record
}

// add returns nil if the journal is full. The caller serializes calls.
func (j *Journal) add(thread uint32, name Name) *record {
	for i := range j.records {
		if r := &j.records[i]; r.thread.Load() == 0 {
			r.name = name.hash()
			r.thread.Store(thread)
			return r
		}
	}
	return nil
}

func (r *record) free() { r.thread.Store(0) }

// drain empties the journal, and returns the hash of each thread's name.
func (j *Journal) drain() map[uint32]uint64 {
	names := map[uint32]uint64{}
	for i := range j.records {
		if thread := j.records[i].thread.Swap(0); thread != 0 {
			names[thread] = j.records[i].name
		}
	}
	return names
}

func (n Name) hash() uint64 {
	h := fnv.New64a()
	h.Write(append(binary.BigEndian.AppendUint64(nil, n.Dir), n.Name...))
	return h.Sum64()
}

// interruptedFor bounds how long a call that a crash has interrupted takes to reach its name.
const interruptedFor = time.Minute

// Interrupted reports whether a crash has lost the result of the thread's change of a name. The
// lookup must then fail with a temporary error. The truth would make the kernel report ENOENT or
// EEXIST for a change that was made, and Postfix would bounce the message.
func (t *Table) Interrupted(thread uint32, name Name) bool {
	hash, ok := t.interrupted[thread]
	return ok && hash == name.hash() && time.Since(t.started) < interruptedFor
}
