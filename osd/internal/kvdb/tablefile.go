package kvdb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"runtime/debug"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/klauspost/compress/s2"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
)

// A table is a sequence of Snappy-compressed blocks and an index. Badger's own
// verification panics on some damage and ends the process on other damage.
//
//	table: blocks, index, index length (4), checksum, checksum length (4)
//	block: entries, their offsets (4 each), their count (4), checksum, checksum length (4)
//	entry: shared key length (2), own key length (2), key, meta (1), user meta (1), expiry, value

const (
	maxChecksum = 64
	maxFooter   = maxChecksum + 8
	maxBlock    = 4 << 20 // uncompressed; a block has 4 KiB or one value of up to 1 MiB
)

// cutField splits a field and the length that follows it from the end of b.
func cutField(b []byte) (rest, field []byte, ok bool) {
	if len(b) < 4 {
		return b, nil, false
	}
	end := len(b) - 4
	n := int64(binary.BigEndian.Uint32(b[end:]))
	if n > int64(end) {
		return b[:end], nil, false
	}
	return b[:end-int(n)], b[end-int(n) : end], true
}

func checksumMatches(data, sum []byte) bool {
	var want pb.Checksum
	return len(sum) <= maxChecksum && proto.Unmarshal(sum, &want) == nil && want.Algo == pb.Checksum_CRC32C && y.VerifyChecksum(data, &want) == nil
}

// tableIndex is a verified index, and its offset in the bytes that findIndex was given.
type tableIndex struct {
	*fb.TableIndex
	start int
}

// findIndex verifies the index at the end of data. The error has no file name.
func findIndex(data []byte) (tableIndex, *DatabaseError) {
	rest, sum, ok := cutField(data)
	if !ok || len(sum) > maxChecksum {
		return tableIndex{}, &DatabaseError{"", int64(len(rest)), "the index's checksum does not decode; the file may be cut short"}
	}
	rest, index, ok := cutField(rest)
	if !ok || len(index) < 4 || !checksumMatches(index, sum) {
		return tableIndex{}, &DatabaseError{"", int64(len(rest)), "checksum of the index"}
	}
	return tableIndex{fb.GetRootAsTableIndex(index, 0), len(rest)}, nil
}

// expandBlock decompresses and verifies a block. It returns the bytes that the checksum
// covers, in scratch if they fit.
func expandBlock(scratch, stored []byte) (block []byte, ok bool) {
	if n, err := s2.DecodedLen(stored); err != nil || n > maxBlock {
		return nil, false
	}
	plain, err := s2.Decode(scratch[:cap(scratch)], stored)
	if err != nil {
		return nil, false
	}
	block, sum, ok := cutField(plain)
	return block, ok && len(block) >= 4 && checksumMatches(block, sum)
}

// verifyTable verifies a whole table and returns its last transaction.
func verifyTable(path string, data []byte) (last uint64, err error) {
	return verifyLastBlocks(path, data, math.MaxInt)
}

// verifyLastBlocks is verifyTable for the index and the last n blocks.
func verifyLastBlocks(path string, data []byte, n int) (last uint64, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer recovered(&err, path)
	index, damage := findIndex(data)
	if damage != nil {
		damage.File = path
		return 0, damage
	}
	var place fb.BlockOffset
	var block []byte
	for i := max(index.OffsetsLength()-n, 0); i < index.OffsetsLength(); i++ {
		ok := index.Offsets(&place, i)
		if ok {
			block, ok = expandBlock(block, data[place.Offset():][:place.Len()])
		}
		if !ok {
			return 0, &DatabaseError{path, int64(place.Offset()), fmt.Sprintf("checksum of block %d", i)}
		}
	}
	return index.MaxVersion(), nil
}

// verifyFile is verifyTable for the bytes on the disk.
func verifyFile(path string, pace Pacer) (last uint64, err error) {
	data, free, err := readPaced(path, pace)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, &DatabaseError{path, -1, "it is missing, and " + badger.ManifestFilename + " lists it"}
	}
	if err != nil {
		return 0, fmt.Errorf("check the database: %w", err)
	}
	defer free()
	return verifyTable(path, data)
}

// verifyFileEnd verifies the parts of a table that Badger reads to open it: the index
// and the last block. It returns the table's last transaction.
func verifyFileEnd(path string) (last uint64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // read-only
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	data, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0, fmt.Errorf("map %s: %w", path, err)
	}
	defer func() { _ = unix.Munmap(data) }() // fails only for a bad address
	prefetchIndex(f, data)
	return verifyLastBlocks(path, data, 1)
}

// prefetchIndex requests only the end of a mapped table. A page fault would also read
// megabytes around it. A failure only costs time.
func prefetchIndex(f *os.File, data []byte) {
	const step = 128 << 10 // the kernel may shorten a larger request
	_ = unix.Madvise(data, unix.MADV_RANDOM)
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM)
	tail := make([]byte, min(len(data), 8*sectorSize))
	if _, err := f.ReadAt(tail, int64(len(data)-len(tail))); err != nil {
		return
	}
	rest, _, ok := cutField(tail)
	if !ok || len(rest) < 4 {
		return
	}
	index := int64(binary.BigEndian.Uint32(rest[len(rest)-4:]))
	for at := max(int64(len(data))-index-2*sectorSize, 0) &^ (sectorSize - 1); at < int64(len(data)); at += step {
		_ = unix.Fadvise(int(f.Fd()), at, step, unix.FADV_WILLNEED)
	}
}
