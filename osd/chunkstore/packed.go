package chunkstore

import (
	"encoding/binary"
	"fmt"
	"sync"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/objstore/compress"
)

// A packed record lists the stored length of each block, so that blocks can be
// compressed. Its data follows the header without padding.

// Mode says how a Store writes new records.
type Mode uint32

// The modes. Programs of the first release read only what Aligned writes.
const (
	Aligned    Mode = iota // every record starts at a multiple of 4 KiB
	Dense                  // resident records are packed and follow each other without padding
	Compressed             // as Dense, and all records are packed and compressed where that saves space
	Base64                 // as Compressed, and blocks may be base64 frames
)

// SetMode changes how records are written from now on.
func (s *Store) SetMode(m Mode) { s.mode.Store(uint32(m)) }

// Mode returns how records are written.
func (s *Store) Mode() Mode { return Mode(s.mode.Load()) }

// Form describes a record. It is 0 for a record that is not packed.
type Form uint8

// The bits of a Form.
const (
	InZone Form = 1 << iota // the record is in a zone, and Free cannot return its space
	Tried                   // it was written with compression on
	forms  = InZone | Tried
)

// formFor returns the form of a stream's new records.
func (m Mode) formFor(kind Stream) (f Form) {
	if m >= Dense && kind == Resident {
		f |= InZone
	}
	if m >= Compressed {
		f |= Tried
	}
	return f
}

// codecFor returns how a chunk's blocks are compressed.
func (m Mode) codecFor(id objstore.ChunkID) compress.Codec {
	switch {
	case m < Compressed || id.Sealed():
		return compress.None
	case m == Compressed:
		return compress.Zstd
	}
	return compress.Base64
}

const (
	packedMagic = "PCH2"
	packedFixed = 32
	entrySize   = 8 // of a block: the checksum of its uncompressed bytes (4), its stored length (4)
)

func packedHeaderSize(length int) int { return packedFixed + entrySize*blocks(length) }

// appendPacked encodes a record. b must be empty.
func appendPacked(b []byte, id objstore.ChunkID, form Form, codec compress.Codec, c blocklist.Chunk) []byte {
	le, end := binary.LittleEndian, packedHeaderSize(c.Len())
	b = le.AppendUint32(append(b, packedMagic...), 0)
	b = le.AppendUint32(b, uint32(c.Len())|uint32(form)<<24)
	b = le.AppendUint32(b, id.Index)
	b = le.AppendUint64(b, uint64(id.Ino))
	b = le.AppendUint64(b, id.Version)
	b = c.AppendBlocks(b, codec)
	le.PutUint32(b[4:], checksum(b[8:end]))
	return b
}

// packedHeader is the decoded header of a packed record.
type packedHeader struct {
	id      objstore.ChunkID
	length  int // of the chunk
	size    int // of the record
	form    Form
	entries []byte
}

// decodePacked reads a record's header; b may reach beyond it.
func decodePacked(b []byte, mask uint32) (h packedHeader, ok bool) {
	le := binary.LittleEndian
	if len(b) < packedFixed || string(b[:4]) != packedMagic {
		return h, false
	}
	h.length, h.form = int(le.Uint32(b[8:])&(1<<24-1)), Form(b[11])
	h.size = packedHeaderSize(h.length)
	if h.length == 0 || h.length > MaxChunk || h.form == 0 || h.form > forms || len(b) < h.size || le.Uint32(b[4:]) != checksum(b[8:h.size])^mask {
		return h, false
	}
	h.id = objstore.ChunkID{Index: le.Uint32(b[12:]), Ino: objstore.Ino(le.Uint64(b[16:])), Version: le.Uint64(b[24:])}
	h.entries = b[packedFixed:h.size]
	for i := range blocks(h.length) {
		if h.stored(i) == 0 || h.stored(i) > h.plain(i) {
			return h, false
		}
		h.size += h.stored(i)
	}
	return h, true
}

// plain and stored return a block's length before and after compression. They are
// equal if the block is stored raw.
func (h *packedHeader) plain(block int) int { return min(blockSize, h.length-block*blockSize) }

func (h *packedHeader) stored(block int) int {
	return int(binary.LittleEndian.Uint32(h.entries[block*entrySize+4:]))
}

// batch returns the stored length of as many blocks from first up to end as fit in limit bytes.
func (h *packedHeader) batch(first, end, limit int) (n int) {
	for i := first; i < end && n+h.stored(i) <= limit; i++ {
		n += h.stored(i)
	}
	return n
}

// locAt returns the location of the record if it starts at an offset of a segment.
func (h *packedHeader) locAt(seg uint32, at int64) Loc {
	return Loc{Seg: seg, Off: uint32(at / align), Skip: uint16(at % align), Len: uint32(h.length), Size: uint32(h.size), Form: h.form}
}

// expand fills dst with a block and reports whether its checksum matches. The stored
// bytes of a raw block may be dst itself.
func (h *packedHeader) expand(block int, dst, stored []byte) bool {
	if len(stored) == len(dst) {
		copy(dst, stored)
	} else if compress.Expand(dst, stored) != nil {
		return false
	}
	return checksum(dst) == binary.LittleEndian.Uint32(h.entries[block*entrySize:])
}

// readBuffer is the memory of one read of a packed record.
type readBuffer struct {
	head   [packedFixed + entrySize + blockSize]byte // any header, or a record of one block
	stored [4 * blockSize]byte
	plain  [blockSize]byte
}

var readBuffers = sync.Pool{New: func() any { return new(readBuffer) }}

// readPacked is Read for a packed record. It reads only the blocks that p touches.
func (s *Store) readPacked(seg *segment, loc Loc, id objstore.ChunkID, off int, p []byte) error {
	buf, _ := readBuffers.Get().(*readBuffer)
	defer readBuffers.Put(buf)
	at := packedHeaderSize(int(loc.Len))
	head := buf.head[:min(at, len(buf.head))]
	if int(loc.Size) <= len(buf.head) {
		head = buf.head[:loc.Size]
	}
	if err := s.pread(seg, head, loc.offset()); err != nil {
		return err
	}
	h, ok := decodePacked(head, seg.salt.mask(loc.offset()))
	if !ok || h.id != id || h.length != int(loc.Len) || h.size != int(loc.Size) {
		return &CorruptError{File: seg.path, Offset: loc.offset(), Why: fmt.Sprintf("header of chunk %v", id)}
	}
	seg.announceBlocks(loc.offset()+int64(at), h.stored, off, len(p))
	var ahead []byte // stored bytes that have been read, from block i on
	if len(head) == h.size {
		ahead = head[at:]
	}
	for i := 0; len(p) > 0; i, at, ahead = i+1, at+h.stored(i), ahead[min(len(ahead), h.stored(i)):] {
		from := off - i*blockSize
		if from >= blockSize {
			continue
		}
		dst, whole := buf.plain[:h.plain(i)], from == 0 && len(p) >= h.plain(i)
		if whole {
			dst = p[:len(dst)]
		}
		if len(ahead) == 0 {
			if ahead = dst; h.stored(i) < len(dst) {
				ahead = buf.stored[:h.batch(i, blocks(off+len(p)), len(buf.stored))]
			}
			if err := s.pread(seg, ahead, loc.offset()+int64(at)); err != nil {
				return err
			}
		}
		if !h.expand(i, dst, ahead[:h.stored(i)]) {
			return &CorruptError{File: seg.path, Offset: loc.offset() + int64(at), Why: fmt.Sprintf("checksum of block %d of chunk %v", i, id)}
		}
		n := len(dst)
		if !whole {
			n = copy(p, dst[from:])
		}
		p, off = p[n:], off+n
	}
	return nil
}

// appendAs is Append for a packed record.
func (s *Store) appendAs(mode Mode, kind Stream, id objstore.ChunkID, c blocklist.Chunk) (Loc, error) {
	var record []byte
	form, large := mode.formFor(kind), c.Len() > blockSize
	if large {
		b, err := s.large.get()
		if err != nil {
			return Loc{}, err
		}
		defer s.large.put(b)
		record = b.record
	} else {
		b, _ := s.bufs.Get().(*[]byte)
		defer s.bufs.Put(b)
		record = *b
	}
	encoded := appendPacked(record[:0], id, form, mode.codecFor(id), c)
	// Direct I/O needs the aligned buffer, which the encoder may have outgrown.
	direct := c.Len() >= directSize && len(encoded) >= directSize/2 && form&InZone == 0 && &encoded[0] == &record[0]
	if direct {
		n := len(encoded)
		encoded = record[:roundUp(int64(n))]
		clear(encoded[n:])
	}
	return s.appendRecord(kind, encoded, direct)
}

// appendRecord writes a packed record without a salt, which is padded if direct is set.
func (s *Store) appendRecord(kind Stream, record []byte, direct bool) (Loc, error) {
	h, _ := decodePacked(record, 0) // encoded or checked by the caller
	seg, at, err := s.write(kind, h.id, h.locAt(0, 0), func(seg *segment, at int64) error {
		f := seg.f
		if direct && seg.direct != nil {
			f = seg.direct
		}
		_, err := f.WriteAt(seg.salt.toggle(record, at), at)
		return err
	})
	if err != nil {
		return Loc{}, err
	}
	return h.locAt(seg, at), nil
}

func roundUp(n int64) int64 { return (n + align - 1) &^ (align - 1) }
