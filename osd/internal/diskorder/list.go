// Package diskorder sorts any number of chunks by their position on a disk.
package diskorder

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"pillarbox/objstore"
)

// With these sizes, a list of 100 million entries takes 4 GB of disk space and 26 MB of memory.
const (
	entrySize  = 40
	runEntries = 1 << 15
	runBuffer  = 8 << 10
)

// Entry is a chunk in a List.
type Entry struct {
	ID       objstore.ChunkID
	Position uint64
	Size     uint32
	Note     [4]uint8 // for the caller
}

func (e Entry) appendTo(b []byte) []byte {
	be, start := binary.BigEndian, len(b)
	b = be.AppendUint64(be.AppendUint64(be.AppendUint64(b, e.Position), uint64(e.ID.Ino)), e.ID.Version)
	b = append(be.AppendUint32(be.AppendUint32(b, e.ID.Index), e.Size), e.Note[:]...)
	return be.AppendUint32(b, crc32.ChecksumIEEE(b[start:]))
}

// run is a sorted part of a List.
type run struct {
	head Entry
	rest io.Reader
	left int // entries in rest
}

func (r *run) advance() error {
	be, b := binary.BigEndian, make([]byte, entrySize)
	if _, err := io.ReadFull(r.rest, b); err != nil {
		return err
	}
	if be.Uint32(b[36:]) != crc32.ChecksumIEEE(b[:36]) {
		return objstore.Corrupt
	}
	id := objstore.ChunkID{Ino: objstore.Ino(be.Uint64(b[8:])), Version: be.Uint64(b[16:]), Index: be.Uint32(b[24:])}
	r.head, r.left = Entry{id, be.Uint64(b), be.Uint32(b[28:]), [4]uint8(b[32:])}, r.left-1
	return nil
}

// List is an external merge sort. Call Add, then Sort, then First and Next, and finally Close.
// It is not safe for concurrent use.
type List struct {
	create func() (*os.File, error)
	file   *os.File
	size   int64 // of file
	err    error // of Add

	added []Entry // not in a run yet
	runs  []*run  // sorted by head
}

// New returns an empty list. A list that outgrows its memory calls create for a temporary file.
func New(create func() (*os.File, error)) *List { return &List{create: create} }

// Add adds an entry. After an error the list accepts no more, but keeps the earlier ones.
func (l *List) Add(e Entry) error {
	if l.err == nil && len(l.added) == runEntries {
		l.err = l.spill()
	}
	if l.err != nil {
		return fmt.Errorf("write a temporary list of chunks: %w", l.err)
	}
	l.added = append(l.added, e)
	return nil
}

func (l *List) spill() (err error) {
	if l.file == nil {
		if l.file, err = l.create(); err != nil {
			return err
		}
	}
	r, rest := l.newRun()
	if _, err := l.file.WriteAt(rest, l.size); err != nil {
		return err
	}
	r.rest = bufio.NewReaderSize(io.NewSectionReader(l.file, l.size, int64(len(rest))), runBuffer)
	l.size, l.added = l.size+int64(len(rest)), l.added[:0]
	l.insert(r)
	return nil
}

// newRun sorts and encodes the added entries.
func (l *List) newRun() (r *run, rest []byte) {
	slices.SortFunc(l.added, func(a, b Entry) int { return cmp.Compare(a.Position, b.Position) })
	rest = make([]byte, 0, len(l.added)*entrySize)
	for _, e := range l.added[1:] {
		rest = e.appendTo(rest)
	}
	return &run{l.added[0], bytes.NewReader(rest), len(l.added) - 1}, rest
}

func (l *List) insert(r *run) {
	i, _ := slices.BinarySearchFunc(l.runs, r, func(a, b *run) int { return cmp.Compare(a.head.Position, b.head.Position) })
	l.runs = slices.Insert(l.runs, i, r)
}

// Sort makes the added entries available to First.
func (l *List) Sort() {
	if len(l.added) > 0 {
		r, _ := l.newRun()
		l.insert(r)
	}
	l.added = nil
}

// First returns the entry with the lowest position, unless the list is empty.
func (l *List) First() (_ Entry, ok bool) {
	if len(l.runs) == 0 {
		return Entry{}, false
	}
	return l.runs[0].head, true
}

// Next removes the first entry. After an error, other entries are lost too.
func (l *List) Next() error {
	r := l.runs[0]
	if l.runs = slices.Delete(l.runs, 0, 1); r.left == 0 {
		return nil
	}
	if err := r.advance(); err != nil {
		return fmt.Errorf("read a temporary list of chunks: %w", err)
	}
	l.insert(r)
	return nil
}

// Close empties the list and frees its file.
func (l *List) Close() {
	if l.file != nil {
		_ = l.file.Close() // its contents are no longer needed
	}
	*l = List{create: l.create}
}
