package kvdb

import (
	"fmt"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"golang.org/x/sys/unix"
)

// tableSet tracks Badger's live tables and protects their indexes.
type tableSet struct {
	controller unsafe.Pointer
	protected  atomic.Pointer[[][]*table.Table] // the levels when protect last succeeded

	mu      sync.Mutex // before Badger's level locks
	known   map[uint64]bool
	closing bool // Badger may unmap the tables at any time
}

func (s *tableSet) init(db *badger.DB) { s.controller = *dbController.in(unsafe.Pointer(db)) }

func (s *tableSet) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
}

// eachLevel calls fn with the tables of each level, which do not change during the call.
func (s *tableSet) eachLevel(fn func(n int, tables []*table.Table)) {
	for n, level := range *controllerLevels.in(s.controller) {
		lock := levelLock.in(level)
		lock.RLock()
		fn(n, *levelTables.in(level))
		lock.RUnlock()
	}
}

// changed reports whether there may be a table that protect has not seen. Badger
// appends to a level's slice or replaces it.
func (s *tableSet) changed() bool {
	before := s.protected.Load()
	if before == nil {
		return true
	}
	changed := false
	s.eachLevel(func(n int, now []*table.Table) {
		old := (*before)[n]
		changed = changed || len(old) != len(now) || unsafe.SliceData(old) != unsafe.SliceData(now)
	})
	return changed
}

// hold keeps the wanted tables from being deleted until release is called.
func (s *tableSet) hold(want func(*table.Table) bool) (held []*table.Table, levels [][]*table.Table) {
	s.eachLevel(func(_ int, tables []*table.Table) {
		levels = append(levels, tables)
		for _, t := range tables {
			if want(t) {
				t.IncrRef()
				held = append(held, t)
			}
		}
	})
	return held, levels
}

func release(tables []*table.Table) {
	for _, t := range tables {
		_ = t.DecrRef() // the next start removes a file that could not be deleted
	}
}

// protect verifies the index of each new table and keeps it in memory. A read that
// calls it afterwards has not relied on a damaged index: each table that it used is
// either verified here or was verified by the compaction that removed it.
func (s *tableSet) protect() error {
	if !s.changed() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return badger.ErrDBClosed
	}
	live := map[uint64]bool{}
	added, levels := s.hold(func(t *table.Table) bool {
		live[t.ID()] = true
		return !s.known[t.ID()]
	})
	defer release(added)
	for _, t := range added {
		if err := pinIndex(t); err != nil {
			return err
		}
	}
	s.known = live
	s.protected.Store(&levels)
	return nil
}

// pinIndex replaces the mapped pages of a table's index by a verified copy. The kernel
// swaps the pages atomically, and frees the copy when Badger unmaps the table.
func pinIndex(t *table.Table) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer recovered(&err, t.Filename())
	start := max(len(t.Data)-t.IndexSize()-maxFooter, 0) &^ (os.Getpagesize() - 1)
	mapped := t.Data[start:]
	size := uintptr(len(mapped))
	memory, err := unix.MmapPtr(-1, 0, nil, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return fmt.Errorf("allocate memory for the index of %s: %w", t.Filename(), err)
	}
	moved := false
	defer func() {
		if !moved {
			_ = unix.MunmapPtr(memory, size) // fails only for a bad address
		}
	}()
	private := unsafe.Slice((*byte)(memory), size)
	copy(private, mapped)
	if _, damage := findIndex(private); damage != nil {
		damage.File, damage.Offset = t.Filename(), damage.Offset+int64(start)
		return damage
	}
	if _, err := unix.MremapPtr(memory, size, unsafe.Pointer(&mapped[0]), size, unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED); err != nil {
		return fmt.Errorf("keep the index of %s in memory: %w", t.Filename(), err)
	}
	moved = true
	return nil
}
