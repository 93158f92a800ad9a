// Package wal is an OSD's write-ahead log: one sequence of records shared by
// all its volume groups, so that one sync makes the changes of many groups
// durable.
//
// Append hands records to the kernel with one write and returns: they survive
// the death of the process. Sync makes them survive a power cut; callers that
// wait at the same time share one fdatasync. Release lets segments whose
// records are no longer needed be recycled.
//
// Segment files are zero-filled once and then overwritten in place, which syncs
// about twice as fast as a growing file. The checksum of a record covers its
// position, so what an earlier use of the file left behind is never taken for a
// record. The format is described in docs/reference/format.md.
//
// All methods may be called from any goroutine.
package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/disk"
	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/simhook"
	"pillarbox/objstore"
)

// LSN is a position in the log, in bytes since its beginning, gaps included.
type LSN uint64

// MaxPayload is the largest payload a record can have, in bytes.
const MaxPayload = 12 << 20

// SegmentSize is the size of a segment file in bytes.
const SegmentSize = 16 << 20

// ErrClosed is returned once the log is closed or has failed.
var ErrClosed = errors.New("write-ahead log closed")

// Record is one entry of the log.
type Record struct {
	Group   uint32 // the placement group it belongs to
	Type    uint8  // its meaning, known to the caller
	Head    []byte // Append puts it in front of Payload; replay hands both back as Payload
	Payload []byte
}

func (r Record) size() int { return len(r.Head) + len(r.Payload) }

// CorruptError says that a record which was durable once no longer reads back.
type CorruptError struct {
	File   string
	Offset int64
	Why    string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("write-ahead log %s: damaged record at offset %d: %s", e.File, e.Offset, e.Why)
}

// Unwrap makes errors.Is(err, objstore.Corrupt) hold.
func (e *CorruptError) Unwrap() error { return objstore.Corrupt }

type segment struct {
	seq  uint64
	f    disk.File
	path string

	header []byte // as written; it does not change once the segment is in use
}

func (s *segment) start() LSN { return LSN(s.seq * SegmentSize) }

// Log is an open write-ahead log.
type Log struct {
	dir string
	log *slog.Logger

	rollAfter LSN // simulators end a segment after this many bytes; 0: when it is full

	// mu guards what follows. syncLog holds it only to look and to publish,
	// never during fdatasync.
	mu       sync.Mutex
	cond     *sync.Cond // a sync ended
	segs     []*segment // in use, ascending; the last one is written to
	free     []string   // paths of recycled files
	end      LSN
	synced   LSN
	syncing  bool
	err      error // sticky: a write or sync failed, nothing more is accepted
	buf      []byte
	page     []byte // what the log has in the page that it ends in
	readOnly bool
	room     atomic.Int64 // see Room
	keep     LSN          // records from here on are kept for a reader; noKeep: there is none
	hold     LSN          // the same for a backup
	retired  uint64       // segments up to this one are not recycled; see Retire

	// SyncHook, when set before use, is called before each fdatasync; tests fail it.
	SyncHook func() error

	syncs, syncNanos uint64
}

// Options configure Open.
type Options struct {
	Dir      string
	ReadOnly bool // replay only: creates and changes nothing
	Keep     *LSN // a reader wants records from here on; nil: there is none
	Log      *slog.Logger
}

// Open reads the log, calls replay for every record at or behind from, in
// order, and readies the log for appending. A torn tail, left by a power cut
// before its sync returned, is cut off; damage to anything that was durable is
// a *CorruptError.
func Open(o Options, from LSN, replay func(LSN, Record) error) (*Log, error) {
	l := &Log{dir: o.Dir, log: o.Log, readOnly: o.ReadOnly, keep: noKeep, hold: noKeep}
	l.rollAfter = LSN(simhook.For(filepath.Dir(o.Dir)).Limits().WALSegment)
	if o.Keep != nil {
		l.keep = *o.Keep
	}
	if l.log == nil {
		l.log = slog.Default()
	}
	l.cond = sync.NewCond(&l.mu)
	if !o.ReadOnly {
		if err := os.MkdirAll(o.Dir, 0o700); err != nil {
			return nil, fmt.Errorf("create write-ahead log: %w", err)
		}
	}
	found, err := l.list()
	if err != nil {
		return nil, err
	}
	if err := l.replay(found, from, replay); err != nil {
		l.closeFiles()
		return nil, err
	}
	if o.ReadOnly {
		return l, nil
	}
	if err := l.begin(found); err != nil {
		l.closeFiles()
		return nil, err
	}
	return l, nil
}

// begin syncs what replay accepted and opens a fresh segment behind it, so that
// nothing beyond the accepted end can ever read as a record again.
func (l *Log) begin(found []*segment) error {
	for _, s := range l.segs {
		if err := disk.Datasync(s.f); err != nil {
			return fmt.Errorf("sync %s: %w", s.path, err)
		}
	}
	if err := disk.RemoveAll(filepath.Join(l.dir, spareName)); err != nil {
		return fmt.Errorf("remove spare write-ahead log segment: %w", err)
	}
	next := uint64(1)
	inUse := make(map[string]bool)
	if err := l.findKept(found); err != nil {
		return err
	}
	for _, s := range l.segs {
		inUse[s.path] = true
		next = max(next, s.seq+1)
	}
	for _, s := range found {
		next = max(next, s.seq+1)
		if inUse[s.path] {
			continue
		}
		if s.header == nil && s.start() > l.end {
			rare.Hit(rare.WALSegmentCompleted)
			if err := finishSegment(s.path); err != nil {
				return fmt.Errorf("complete write-ahead log segment %s: %w", s.path, err)
			}
		}
		l.free = append(l.free, s.path)
	}
	l.synced = l.end
	return l.openSegment(next)
}

// openSegment starts segment seq, from a recycled file if there is one. Called
// with mu held or before the log is shared.
func (l *Log) openSegment(seq uint64) error {
	path := filepath.Join(l.dir, segmentName(seq))
	var f disk.File
	var err error
	if n := len(l.free); n > 0 {
		rare.Hit(rare.WALSegmentReused)
		old := l.free[n-1]
		l.free = l.free[:n-1]
		if err = disk.Rename(old, path); err == nil {
			f, err = disk.OpenFile(path, os.O_RDWR, 0)
		}
	} else {
		f, err = createZeroed(path)
	}
	if err != nil {
		return fmt.Errorf("start write-ahead log segment: %w", err)
	}
	s := &segment{seq: seq, f: f, path: path, header: encodeHeader(seq, l.end, l.synced)}
	l.page = slices.Clone(s.header)
	if _, err := f.WriteAt(wholePages(l.page), 0); err != nil {
		f.Close()
		return fmt.Errorf("write header of %s: %w", path, err)
	}
	if err := syncDir(l.dir); err != nil {
		f.Close()
		return err
	}
	l.segs = append(l.segs, s)
	l.end = s.start() + headerSize
	l.noteRoom()
	return nil
}

func createZeroed(path string) (disk.File, error) {
	f, err := disk.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if err := fillWithZeros(f, 0); err != nil {
		f.Close()
		disk.Remove(path)
		return nil, err
	}
	return f, nil
}

// finishSegment readies a segment without a header for reuse. A crash may have
// interrupted createZeroed, and replay takes a short segment in use for damage.
func finishSegment(path string) error {
	f, err := disk.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil {
		err = fillWithZeros(f, info.Size())
	}
	return errors.Join(err, f.Close())
}

// fillWithZeros extends a file from an offset to SegmentSize, and syncs it.
func fillWithZeros(f disk.File, from int64) error {
	zero := make([]byte, 4*pageSize) // larger writes leave large folios in the page cache, which each append and sync walks
	for off := from; off < SegmentSize; off += int64(len(zero)) {
		if _, err := f.WriteAt(zero[:min(int64(len(zero)), SegmentSize-off)], off); err != nil {
			return err
		}
	}
	return f.Sync()
}

func syncDir(dir string) error {
	if err := disk.SyncDir(dir); err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return nil
}

// Append writes records with one write per segment touched and returns the positions
// before the first and behind the last one. They are in the kernel's hands on return, not
// on stable storage. After an error the log accepts nothing more.
func (l *Log) Append(recs ...Record) (from, to LSN, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return 0, 0, l.err
	}
	for _, r := range recs {
		if r.size() > MaxPayload {
			return 0, 0, fmt.Errorf("append a record of %d bytes: %w", r.size(), objstore.TooBig)
		}
	}
	from = l.end
	start := l.beginWrite()
	for _, r := range recs {
		cur := l.segs[len(l.segs)-1]
		need := recordSize(r.size())
		if l.end+LSN(need) > cur.start()+SegmentSize || l.rollsEarly(cur) {
			if err := l.write(start); err != nil {
				return 0, 0, err
			}
			if err := l.openSegment(cur.seq + 1); err != nil {
				return 0, 0, l.fail(err)
			}
			cur, start = l.segs[len(l.segs)-1], l.beginWrite()
		}
		l.buf = appendRecord(l.buf, cur.seq, uint64(l.end-cur.start()), uint64(l.synced), r)
		l.end += LSN(need)
	}
	if err := l.write(start); err != nil {
		return 0, 0, err
	}
	if cap(l.buf) > 1<<20 {
		l.buf = nil
	}
	l.noteRoom()
	return from, l.end, nil
}

// rollsEarly reports whether a simulator wants the next segment now. Called with mu held.
func (l *Log) rollsEarly(cur *segment) bool {
	return l.rollAfter > 0 && l.end > cur.start()+headerSize+l.rollAfter && (len(l.free) > 0 || l.addSpare() == nil)
}

// pageSize is what the log is written in multiples of. Of a page that is written in part the kernel reads the rest
// from the disk first, unless it has it in memory, and all who append wait.
const pageSize = 4096

// wholePages fills the last page up with zeros, which are no record.
func wholePages(b []byte) []byte { return append(b, make([]byte, -len(b)&(pageSize-1))...) }

// beginWrite readies the buffer for records, and says where it is to be written.
func (l *Log) beginWrite() LSN {
	l.buf = append(l.buf[:0], l.page...)
	return l.end - LSN(len(l.page))
}

// write puts the buffer at start, which lies in the last segment.
func (l *Log) write(start LSN) error {
	n := len(l.buf)
	if n == len(l.page) {
		return nil
	}
	l.buf = wholePages(l.buf)
	cur := l.segs[len(l.segs)-1]
	if _, err := cur.f.WriteAt(l.buf, int64(start-cur.start())); err != nil {
		return l.fail(fmt.Errorf("append to %s: %w", cur.path, err))
	}
	l.page = append(l.page[:0], l.buf[n&^(pageSize-1):n]...)
	return nil
}

// fail makes err stick. Called with mu held.
func (l *Log) fail(err error) error {
	if l.err == nil {
		l.err = err
		rare.Hit(rare.WALFailed)
		l.log.Error("write-ahead log failed; no further change is accepted", "err", err)
	}
	l.cond.Broadcast()
	return l.err
}

// End is the position behind the last appended record.
func (l *Log) End() LSN {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end
}

// Room is how many bytes, less what the end of a segment wastes, can be appended
// before the log asks the disk for more. It waits for nobody.
func (l *Log) Room() int64 { return l.room.Load() }

// noteRoom keeps Room true. Called with mu held.
func (l *Log) noteRoom() {
	cur := l.segs[len(l.segs)-1]
	l.room.Store(int64(cur.start()+SegmentSize-l.end) + int64(len(l.free))*SegmentSize)
}

// Sync returns once everything before upTo is on stable storage, with how far
// that is now. A failed sync fails the log for good: what the kernel dropped
// cannot be told from what it kept.
func (l *Log) Sync(upTo LSN) (LSN, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		if l.synced >= upTo {
			return l.synced, nil
		}
		if l.err != nil {
			return l.synced, l.err
		}
		if l.syncing {
			l.cond.Wait()
			continue
		}
		l.syncOnce()
	}
}

// syncOnce runs one fdatasync of every segment that may hold unsynced records.
// Called with mu held, which it gives up meanwhile.
func (l *Log) syncOnce() {
	l.syncing = true
	target := l.end
	var todo []*segment
	for _, s := range l.segs {
		if s.start()+SegmentSize > l.synced {
			todo = append(todo, s)
		}
	}
	l.mu.Unlock()
	began := time.Now()
	var err error
	if l.SyncHook != nil {
		err = l.SyncHook()
	}
	for _, s := range todo {
		if err == nil {
			if err = disk.Datasync(s.f); err != nil {
				err = fmt.Errorf("sync %s: %w", s.path, err)
			}
		}
	}
	took := time.Since(began)
	l.mu.Lock()
	l.syncing = false
	l.syncs++
	l.syncNanos += uint64(took)
	if err != nil {
		l.fail(err)
		return
	}
	l.synced = max(l.synced, target)
	l.cond.Broadcast()
}

// Release says that records before lsn are no longer needed; whole segments
// below it are kept for reuse, a few of them, or removed.
func (l *Log) Release(lsn LSN) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.keep != noKeep && l.end > l.keep+maxKept {
		l.log.Warn("what is to be shipped outside has waited too long; the write-ahead log gives it up", "bytes", l.end-l.keep)
		l.keep = noKeep
	}
	if l.hold != noKeep && l.end > l.hold+maxKept {
		l.hold = noKeep
	}
	lsn = min(lsn, l.keep, l.hold)
	for len(l.segs) > 1 && l.segs[1].start()+headerSize <= lsn && l.segs[1].start() <= l.synced && !l.syncing {
		s := l.segs[0]
		if err := s.f.Close(); err != nil {
			return fmt.Errorf("close %s: %w", s.path, err)
		}
		l.segs = l.segs[1:]
		if len(l.free) >= 4 || s.seq <= l.retired {
			if err := disk.Remove(s.path); err != nil {
				return fmt.Errorf("remove %s: %w", s.path, err)
			}
			continue
		}
		l.free = append(l.free, s.path)
		l.noteRoom()
	}
	return nil
}

// Stats counts syncs and the time they took.
type Stats struct {
	Syncs    uint64
	SyncTime time.Duration
	Segments int
}

// Stats returns the log's counters.
func (l *Log) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Stats{Syncs: l.syncs, SyncTime: time.Duration(l.syncNanos), Segments: len(l.segs) + len(l.free)}
}

// Close syncs and closes the log.
func (l *Log) Close() error {
	var err error
	if !l.readOnly {
		_, err = l.Sync(l.End())
		err = errors.Join(err, l.RepairHeaders())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil {
		l.err = ErrClosed
	}
	return errors.Join(err, l.closeFiles())
}

func (l *Log) closeFiles() error {
	var errs []error
	for _, s := range l.segs {
		errs = append(errs, s.f.Close())
	}
	l.segs = nil
	return errors.Join(errs...)
}
