package ship

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"pillarbox/objstore"
)

const (
	maxMissing = 50_000  // beyond this, only another scan finds the chunks that lack a copy
	maxFreed   = 500_000 // beyond this, only a sweep finds the obsolete copies

	firstCopyRetry = 5 * time.Second
	lastCopyRetry  = 10 * time.Minute
	rejectionTime  = 10 * time.Second // see Shipper.Rejected
)

// missingCopy is a chunk that shipped data references and the pool lacks.
type missingCopy struct {
	length uint32
	pause  time.Duration // before retry
	retry  time.Time
}

type rejection struct {
	at    time.Time
	cause error
}

// copyLedger knows which copies are missing and which are obsolete. It is not saved:
// a manifest that is not CopiesComplete makes the next process scan the store.
type copyLedger struct {
	mu       sync.Mutex // a leaf
	scanned  bool       // missing has every chunk that lacks a copy
	overflow bool       // since the last scan began
	missing  map[objstore.ChunkID]missingCopy
	rejected map[objstore.ChunkID]rejection // those of missing that recent log objects lack
	freed    wanted
}

func newCopyLedger() *copyLedger {
	return &copyLedger{missing: map[objstore.ChunkID]missingCopy{}, rejected: map[objstore.ChunkID]rejection{}, freed: wanted{}}
}

func (l *copyLedger) beginScan() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.scanned, l.overflow = false, false
}

func (l *copyLedger) endScan() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.scanned = !l.overflow
}

func (l *copyLedger) state() (scanned bool, missing int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.scanned, len(l.missing)
}

// skipMissing leaves the chunks that have failed before to their next retry.
func (l *copyLedger) skipMissing(chunks wanted) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(chunks, func(id objstore.ChunkID, length uint32) bool {
		m, ok := l.missing[id]
		return ok && m.length >= length
	})
}

// fail records failures, and doubles the pause after each.
func (l *copyLedger) fail(failures copyFailures) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, f := range failures {
		m, known := l.missing[id]
		if !known && len(l.missing) >= maxMissing {
			l.scanned, l.overflow = false, true
			continue
		}
		pause := min(max(2*m.pause, firstCopyRetry), lastCopyRetry)
		l.missing[id] = missingCopy{max(m.length, f.length), pause, time.Now().Add(pause)}
	}
}

// reject records which failures of a log object are the provider's.
func (l *copyLedger) reject(failures copyFailures) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, f := range failures {
		if _, known := l.missing[id]; known && f.rejected {
			l.rejected[id] = rejection{time.Now(), f.cause}
		}
	}
}

func (l *copyLedger) recentRejection() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, r := range l.rejected {
		if time.Since(r.at) < rejectionTime {
			return fmt.Errorf("the provider rejects the copy of chunk %v: %s: %w", id, r.cause.Error(), objstore.Unavailable)
		}
		delete(l.rejected, id)
	}
	return nil
}

// resolve removes chunks from the missing ones, unless more of them is needed by now.
func (l *copyLedger) resolve(chunks wanted) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, length := range chunks {
		if l.missing[id].length <= length {
			delete(l.missing, id)
			delete(l.rejected, id)
		}
	}
}

// lacking returns the missing chunks, and those of them whose retry is due.
func (l *copyLedger) lacking() (all, due wanted) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, due = wanted{}, wanted{}
	for id, m := range l.missing {
		if all[id] = m.length; !time.Now().Before(m.retry) {
			due[id] = m.length
		}
	}
	return all, due
}

// free records the chunks that a log object frees. With obsolete, their copies are to be deleted.
func (l *copyLedger) free(chunks wanted, obsolete bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range chunks {
		delete(l.rejected, id)
		if obsolete && len(l.freed) < maxFreed {
			l.freed[id] = 0
		}
	}
}

func (l *copyLedger) takeFreed() wanted {
	l.mu.Lock()
	defer l.mu.Unlock()
	freed := l.freed
	l.freed = wanted{}
	return freed
}

// Coverage says which chunks of OSD pools a rebuild can restore.
type Coverage struct {
	Enabled bool // chunks are copied
	Known   bool // false until the shipper has read the manifest
	Scanned bool // every chunk has a copy, except for Missing
	Missing int
}

// Coverage returns the state of the copies.
func (s *Shipper) Coverage() Coverage {
	if !s.copying() {
		return Coverage{Known: true}
	}
	c := Coverage{Enabled: true, Known: s.Ready() == nil}
	c.Scanned, c.Missing = s.ledger.state()
	return c
}

// MissingCopies lists the chunks that were unreadable or that the provider rejected.
func (s *Shipper) MissingCopies() []objstore.ChunkID {
	all, _ := s.ledger.lacking()
	return slices.Collect(maps.Keys(all))
}

// Rejected fails for some seconds after the log was shipped without a body that the provider
// rejects, or until that body is deleted. A successful Wait may have lacked it.
func (s *Shipper) Rejected() error { return s.ledger.recentRejection() }
