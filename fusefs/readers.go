package fusefs

import (
	"sync/atomic"
	"time"

	"pillarbox/fusefs/caller"
)

// dovecotReaders remembers for a second which threads are Dovecot's. Reading /proc at each open
// would cost more than the FLUSH that it saves. Any goroutine may call it.
type dovecotReaders [64]atomic.Pointer[reader]

type reader struct {
	thread    uint32
	isDovecot bool
	until     time.Time
}

func (d *dovecotReaders) has(callers caller.Processes, thread uint32) bool {
	slot := &d[thread%uint32(len(d))]
	r := slot.Load()
	if r == nil || r.thread != thread || time.Now().After(r.until) {
		r = &reader{thread, callers.Identify(thread).IsDovecot(), time.Now().Add(time.Second)}
		slot.Store(r)
	}
	return r.isDovecot
}
