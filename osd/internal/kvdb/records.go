package kvdb

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/y"
)

// This file reads the records of damaged files. It does not need a table's index,
// which may be damaged too.

const (
	metaDelete       = 1 << 0
	metaValuePointer = 1 << 1
)

// record is one version of a key. A record with an empty key marks bytes that were skipped.
type record struct {
	key   []byte // with Badger's version suffix
	meta  byte
	value []byte
	at    int // offset of the skipped bytes
}

func (r record) skipped() bool { return len(r.key) == 0 }

// tableRecords yields the records of all intact blocks in order.
func tableRecords(data []byte) iter.Seq[record] {
	return func(yield func(record) bool) {
		var lengths map[int]int
		if index, damage := findIndex(data); damage == nil {
			var end int
			lengths, end = index.blockLengths()
			data = data[:min(end, index.start)]
		} else if len(data) == 0 {
			yield(record{})
		}
		skipping := false
		for at := 0; at < len(data); {
			n := min(lengths[at], len(data)-at)
			if n == 0 {
				n = min(snappyLength(data[at:]), len(data)-at)
			}
			records, ok := blockRecords(data[at:][:n])
			if !ok {
				if !skipping && !yield(record{at: at}) {
					return
				}
				skipping = true
				at++
				continue
			}
			for _, r := range records {
				if !yield(r) {
					return
				}
			}
			skipping, at = false, at+n
		}
	}
}

// blockLengths returns the length of the block at each offset, and the end of the last one.
// Badger decodes more than Snappy, so it can read a block that snappyLength rejects.
func (index tableIndex) blockLengths() (lengths map[int]int, end int) {
	lengths = make(map[int]int, index.OffsetsLength())
	var place fb.BlockOffset
	for i := range index.OffsetsLength() {
		if index.Offsets(&place, i) {
			lengths[int(place.Offset())], end = int(place.Len()), int(place.Offset())+int(place.Len())
		}
	}
	return lengths, end
}

// snappyLength returns the length of the Snappy block at the start of b, or 0.
func snappyLength(b []byte) int {
	want, at := binary.Uvarint(b)
	if at <= 0 || want > maxBlock {
		return 0
	}
	number := func(width int) (n uint64) {
		for i := range width {
			if at+i < len(b) {
				n |= uint64(b[at+i]) << (8 * i)
			}
		}
		at += width
		return n
	}
	var have uint64
	for have < want && at < len(b) {
		tag := number(1)
		length, distance := tag>>2+1, uint64(0)
		switch tag & 3 {
		case 0: // literal
			if length > 60 {
				length = number(int(length)-60) + 1
			}
			at += int(length)
		case 1:
			length, distance = tag>>2&7+4, tag>>5<<8|number(1)
		case 2:
			distance = number(2)
		case 3:
			distance = number(4)
		}
		if distance > have || distance == 0 && tag&3 != 0 {
			return 0
		}
		have += length
	}
	if have != want || at > len(b) {
		return 0
	}
	return at
}

// blockRecords decodes a stored block.
func blockRecords(stored []byte) (records []record, ok bool) {
	block, ok := expandBlock(nil, stored)
	if !ok {
		return nil, false
	}
	count := int(binary.BigEndian.Uint32(block[len(block)-4:]))
	end := len(block) - 4 - 4*count
	if end < 0 {
		return nil, false
	}
	offsets := block[end:]
	var first []byte
	for i := range count {
		from, to := int(binary.NativeEndian.Uint32(offsets[4*i:])), end
		if i+1 < count {
			to = int(binary.NativeEndian.Uint32(offsets[4*i+4:]))
		}
		if from+4 > to || to > end {
			return nil, false
		}
		entry := block[from:to]
		shared, own := int(binary.NativeEndian.Uint16(entry)), int(binary.NativeEndian.Uint16(entry[2:]))
		if shared > len(first) || shared+own <= 8 || 4+own+3 > len(entry) {
			return nil, false
		}
		key, rest := slices.Concat(first[:shared], entry[4:][:own]), entry[4+own:]
		_, expiry := binary.Uvarint(rest[2:])
		if expiry <= 0 {
			return nil, false
		}
		if i == 0 {
			first = key
		}
		records = append(records, record{key: key, meta: rest[0], value: rest[2+expiry:]})
	}
	return records, true
}

// logRecords returns the records of a memtable's log up to its last whole transaction,
// sorted, and the offset of the first bytes that it skipped before that, or -1.
func logRecords(data []byte) (records []record, skippedAt int) {
	data = data[:min(len(bytes.TrimRight(data, "\x00"))+4, len(data))] // a checksum may end in zeros
	skippedAt = -1
	whole, skipping := 0, -1
	for at := tableLogHeader; at < len(data); {
		size, meta, key, value := tableLogRecord(data[at:])
		switch {
		case size == 0:
			if skipping < 0 {
				skipping = at
			}
			size = 1
		case meta&metaEndTxn != 0:
			whole, skippedAt = len(records), skipping
		default:
			records = append(records, record{key: bytes.Clone(key), meta: meta, value: bytes.Clone(value)})
		}
		at += size
	}
	records = records[:whole]
	slices.SortFunc(records, func(a, b record) int { return y.CompareKeys(a.key, b.key) })
	return records, skippedAt
}
