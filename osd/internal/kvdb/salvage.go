package kvdb

import (
	"bytes"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"golang.org/x/sys/unix"
)

// Gap is a range of keys in which records may have been lost. A key in it can be
// missing, or have an earlier value.
type Gap struct {
	File     string
	Offset   int64  // negative: unknown
	From, To []byte // inclusive; nil: no limit
	Newest   uint64 // no later transaction is affected

	RolledBack bool // File is intact, but is from another time than the OSD's other device
}

// Overlaps reports whether the gap includes a key with a prefix.
func (g Gap) Overlaps(prefix []byte) bool {
	return (g.To == nil || bytes.Compare(prefix, g.To) <= 0) && bytes.Compare(g.From[:min(len(g.From), len(prefix))], prefix) <= 0
}

// Salvaged is the result of Salvage.
type Salvaged struct {
	Gaps    []Gap
	Version uint64 // the latest transaction that was found
	// Doubtful are the keys in gaps with limits that a lost record may have replaced or deleted.
	Doubtful [][]byte
}

// Salvage copies the latest readable value of each key from the damaged database in
// one directory to a new database in another. It does not change the damaged one.
func Salvage(ctx context.Context, from, to string) (_ *Salvaged, err error) {
	s := &salvager{dir: from}
	defer func() {
		for _, free := range s.free {
			free()
		}
	}()
	if err := errors.Join(s.addTables(), s.addLogs()); err != nil {
		return nil, err
	}
	db, err := badger.OpenManaged(badgerOptions(to).WithLogger(nil).WithSyncWrites(false))
	if err != nil {
		return nil, fmt.Errorf("create database %s: %w", to, err)
	}
	defer func() { err = errors.Join(err, db.Close()) }() // which syncs the tables
	out := db.NewWriteBatchAt(max(s.Version, 1))
	defer out.Cancel()
	for key, r := range s.latest() {
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case r.meta&metaDelete != 0:
		case r.meta&metaValuePointer != 0: // only a huge cluster map is this large
			s.Gaps = append(s.Gaps, Gap{File: from, Offset: -1, From: key, To: key})
		default:
			s.noteDoubt(key, y.ParseTs(r.key))
			if err := out.Set(key, r.value); err != nil {
				return nil, fmt.Errorf("write database %s: %w", to, err)
			}
		}
	}
	return &s.Salvaged, out.Flush()
}

type salvager struct {
	Salvaged
	dir     string
	sources []iter.Seq[record] // each is sorted
	free    []func()
}

func (s *salvager) lostFile(path string, offset int64) {
	s.Gaps = append(s.Gaps, Gap{File: path, Offset: offset, Newest: math.MaxUint64})
}

// addTables adds the tables that the manifest lists. If the manifest is damaged, it adds
// all; an unlisted one may then be outdated or unfinished.
func (s *salvager) addTables() error {
	paths, err := filesIn(s.dir, ".sst")
	if err != nil {
		return err
	}
	_, cause := checkDB(s.dir)
	damage, _ := errors.AsType[*DatabaseError](cause)
	manifest, err := (&dbFiles{dir: s.dir}).manifest()
	if err == nil && (damage == nil || filepath.Base(damage.File) != badger.ManifestFilename) && s.listsAll(manifest, paths) {
		paths = nil
		for id := range manifest.Tables {
			paths = append(paths, table.NewFilename(id, s.dir))
		}
		slices.Sort(paths)
	}
	for _, path := range paths {
		if err := s.addTable(path); errors.Is(err, os.ErrNotExist) {
			s.lostFile(path, -1)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// listsAll reports whether a manifest is complete. One that ends early lists tables that
// later compactions have replaced by others.
func (s *salvager) listsAll(m badger.Manifest, paths []string) bool {
	found := 0
	for _, path := range paths {
		id, _ := table.ParseFileID(path)
		if _, listed := m.Tables[id]; listed {
			found++
		}
	}
	if found < len(m.Tables) && found < len(paths) {
		s.lostFile(filepath.Join(s.dir, badger.ManifestFilename), -1) // or a listed table is lost
		return false
	}
	return true
}

func (s *salvager) addTable(path string) error {
	data, free, err := readDisk(path)
	if err != nil {
		return err
	}
	last, err := verifyTable(path, data)
	if err == nil { // map it, because all tables together may not fit in memory
		free()
		if data, err = mapFile(path); err != nil {
			return err
		}
		free = func() { _ = unix.Munmap(data) } // fails only for a bad address
	} else {
		last = s.findGaps(path, data)
	}
	s.Version, s.free = max(s.Version, last), append(s.free, free)
	s.sources = append(s.sources, tableRecords(data))
	return nil
}

func mapFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
}

// findGaps records what a damaged table has lost, and returns its last transaction.
func (s *salvager) findGaps(path string, data []byte) (last uint64) {
	newest := uint64(math.MaxUint64)
	index, damage := findIndex(data)
	if damage == nil {
		newest, last = index.MaxVersion(), index.MaxVersion()
	}
	var previous []byte
	var gaps []Gap
	open := false // the last gap has no end yet
	for r := range tableRecords(data) {
		if open = r.skipped(); open {
			gaps = append(gaps, Gap{File: path, Offset: int64(r.at), From: previous, Newest: newest})
			continue
		}
		previous, last = y.ParseKey(r.key), max(last, y.ParseTs(r.key))
		if n := len(gaps); n > 0 && gaps[n-1].To == nil {
			gaps[n-1].To = previous
		}
	}
	switch {
	case damage == nil:
	case !open: // the file ends right after a block
		gaps = append(gaps, Gap{File: path, Offset: int64(len(data)), From: previous, Newest: newest})
	case indexStart(data) == gaps[len(gaps)-1].Offset: // only the index was skipped
		gaps = gaps[:len(gaps)-1]
	}
	s.Gaps = append(s.Gaps, gaps...)
	return last
}

// indexStart returns where a table's footer says that its index begins, or -1.
func indexStart(data []byte) int64 {
	rest, _, _ := cutField(data)
	if rest, index, ok := cutField(rest); ok && len(index) > 0 {
		return int64(len(rest))
	}
	return -1
}

func (s *salvager) addLogs() error {
	paths, err := filesIn(s.dir, ".mem")
	if err != nil {
		return err
	}
	for i, path := range paths {
		data, free, err := readDisk(path)
		if err != nil {
			return err
		}
		records, skippedAt := logRecords(data)
		free()
		summary, err := readTableLog(path)
		if err != nil {
			return err
		}
		switch {
		case skippedAt >= 0:
			s.lostFile(path, int64(skippedAt))
		case summary.more && i < len(paths)-1:
			s.lostFile(path, summary.end)
		case summary.first > s.Version+1:
			s.lostFile(path, tableLogHeader)
		}
		for _, r := range records {
			s.Version = max(s.Version, y.ParseTs(r.key))
		}
		s.sources = append(s.sources, slices.Values(records))
	}
	return nil
}

func (s *salvager) noteDoubt(key []byte, version uint64) {
	if slices.ContainsFunc(s.Gaps, func(g Gap) bool {
		return g.From != nil && g.To != nil && version < g.Newest && bytes.Compare(g.From, key) < 0 && bytes.Compare(key, g.To) < 0
	}) {
		s.Doubtful = append(s.Doubtful, key)
	}
}

// latest merges the sources, and yields each key with its latest record.
func (s *salvager) latest() iter.Seq2[[]byte, record] {
	return func(yield func([]byte, record) bool) {
		var heads cursors
		for _, source := range s.sources {
			next, stop := iter.Pull(source)
			defer stop()
			if c := (&cursor{next: next}); c.advance() {
				heads = append(heads, c)
			}
		}
		heap.Init(&heads)
		var previous []byte
		for len(heads) > 0 {
			r := heads[0].record
			if heads[0].advance() {
				heap.Fix(&heads, 0)
			} else {
				heap.Pop(&heads)
			}
			if key := y.ParseKey(r.key); !bytes.Equal(key, previous) {
				if previous = key; !bytes.HasPrefix(key, []byte("!badger!")) && !yield(key, r) {
					return
				}
			}
		}
	}
}

type cursor struct {
	record
	next func() (record, bool)
}

func (c *cursor) advance() (ok bool) {
	for c.record, ok = c.next(); ok && c.skipped(); {
		c.record, ok = c.next()
	}
	return ok
}

// cursors implements heap.Interface. Later versions of a key come first.
type cursors []*cursor

func (h cursors) Len() int           { return len(h) }
func (h cursors) Less(i, j int) bool { return y.CompareKeys(h[i].key, h[j].key) < 0 }
func (h cursors) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *cursors) Push(c any)        { *h = append(*h, c.(*cursor)) }
func (h *cursors) Pop() any {
	c := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return c
}
