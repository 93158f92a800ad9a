package kvdb

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
)

// A new table gets this long to appear. Counting polls keeps a paused process from
// reaching the limit.
const (
	outputPoll  = 5 * time.Millisecond
	outputPolls = 24000
)

// compactionGuard is the state of guardCompaction.
type compactionGuard struct {
	stopped   chan struct{} // closed when a compaction has been stopped for good
	stopOnce  sync.Once
	discarded chan struct{} // closed by Crash: the files that Badger has open no longer matter

	mu       sync.Mutex        // before Badger's locks
	verified map[uint64]uint32 // checksums of whole input tables that were intact
	written  uint64            // all tables below this ID were written
	polls    int
}

func (g *compactionGuard) init(nextTable uint64) {
	g.stopped, g.written, g.polls = make(chan struct{}), nextTable, outputPolls
	g.discarded = make(chan struct{})
}

// guardCompaction runs when a part of a compaction has read its input, and before
// Badger commits the compaction. Badger cannot be made to cancel one, so this never
// returns if the result may lack keys. The input tables then stay in the database.
func (d *DB) guardCompaction() {
	<-d.opened
	g := &d.compactions
	err := d.Err()
	if err == nil {
		err = g.verify(&d.tables, d.badger.Opts().Dir)
	}
	if err != nil {
		_ = d.fail(err) // readers and writers get the error
		g.stopOnce.Do(func() { close(g.stopped) })
		<-g.discarded
	}
}

func (g *compactionGuard) verify(tables *tableSet, dir string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	lock := compactingLock.in(tables.controller)
	lock.RLock()
	ids := maps.Clone(*compactingTables.in(tables.controller))
	lock.RUnlock()
	inputs, _ := tables.hold(func(t *table.Table) bool { _, ok := ids[t.ID()]; return ok })
	defer release(inputs)
	verified := map[uint64]uint32{}
	for _, t := range inputs {
		sum, err := g.verifyInput(t)
		if err != nil {
			return err
		}
		verified[t.ID()] = sum
	}
	g.verified = verified
	return g.awaitOutputs(dir, nextTableID.in(tables.controller).Load())
}

// verifyInput verifies a table as Badger sees it. A compaction has up to five parts,
// and the later ones only need to know that the bytes are still the same.
func (g *compactionGuard) verifyInput(t *table.Table) (sum uint32, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer recovered(&err, t.Filename())
	sum = crc32.Checksum(t.Data, y.CastagnoliCrcTable)
	if before, ok := g.verified[t.ID()]; !ok || before != sum {
		_, err = verifyTable(t.Filename(), t.Data)
	}
	return sum, err
}

// awaitOutputs waits until all tables below an ID are written. Badger ignores an
// error in creating one, such as too many open files, and commits the compaction without it.
func (g *compactionGuard) awaitOutputs(dir string, end uint64) error {
	for ; g.written < end; g.written++ {
		path := table.NewFilename(g.written, dir)
		err := tableWritten(path)
		for polls := g.polls; err != nil; err = tableWritten(path) {
			if polls--; polls == 0 {
				return fmt.Errorf("a compaction could not write database table %s: %w", path, err)
			}
			time.Sleep(outputPoll)
		}
	}
	return nil
}

// tableWritten returns nil if a table has its last field, which is written last.
func tableWritten(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return err
	}
	var last [4]byte
	if _, err := f.ReadAt(last[:], max(info.Size()-4, 0)); err != nil {
		return err
	}
	if binary.BigEndian.Uint32(last[:]) == 0 {
		return fmt.Errorf("its %d bytes are incomplete", info.Size())
	}
	return nil
}
