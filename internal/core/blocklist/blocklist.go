// Package blocklist encodes a chunk as compressed blocks with checksums. A client sends
// this form to every replica, and an OSD copies it into a packed record.
//
// A list is the chunk's length (4), a table, and the blocks. For each block, the table has
// the CRC-32C of its uncompressed bytes (4) and its stored length (4). Integers are
// little-endian. A block that is stored shorter than its contents is a frame.
package blocklist

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/compress"
)

const (
	lengthSize = 4
	entrySize  = 8
)

func tableSize(length int) int {
	return entrySize * ((length + compress.BlockSize - 1) / compress.BlockSize)
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// Encode returns the list of a chunk of 1 to objstore.ChunkSize bytes.
func Encode(codec compress.Codec, data []byte) []byte {
	b := make([]byte, 0, lengthSize+tableSize(len(data))+len(data))
	return appendBlocks(binary.LittleEndian.AppendUint32(b, uint32(len(data))), codec, data)
}

func appendBlocks(b []byte, codec compress.Codec, data []byte) []byte {
	entry := len(b)
	b = append(b, make([]byte, tableSize(len(data)))...)
	for block := range slices.Chunk(data, compress.BlockSize) {
		start := len(b)
		binary.LittleEndian.PutUint32(b[entry:], checksum(block))
		b, _ = codec.Append(b, block)
		binary.LittleEndian.PutUint32(b[entry+4:], uint32(len(b)-start))
		entry += entrySize
	}
	return b
}

// Chunk is a chunk's contents. One from Decode also refers to its verified list.
type Chunk struct {
	Data []byte

	blocks []byte         // the list without the length
	needs  compress.Codec // the lowest codec that has all its frames
}

// AppendBlocks appends the table and the blocks. It compresses the chunk only if there is
// no list, or the codec lacks one of the list's frames.
func (c Chunk) AppendBlocks(b []byte, codec compress.Codec) []byte {
	if c.blocks != nil && c.needs <= codec {
		return append(b, c.blocks...)
	}
	return appendBlocks(b, codec, c.Data)
}

// Decode expands a list, into buf if that is large enough, and verifies every checksum.
// It fails with objstore.Corrupt.
func Decode(buf, list []byte) (Chunk, error) {
	le := binary.LittleEndian
	if len(list) < lengthSize {
		return Chunk{}, fmt.Errorf("block list of %d bytes: %w", len(list), objstore.Corrupt)
	}
	length, c := int(le.Uint32(list)), Chunk{blocks: list[lengthSize:]}
	if length <= 0 || length > objstore.ChunkSize || len(c.blocks) < tableSize(length) {
		return Chunk{}, fmt.Errorf("block list of %d bytes for a chunk of %d: %w", len(list), length, objstore.Corrupt)
	}
	c.Data = slices.Grow(buf[:0], length)[:length]
	table, rest := c.blocks[:tableSize(length)], c.blocks[tableSize(length):]
	for block := range slices.Chunk(c.Data, compress.BlockSize) {
		n := int(le.Uint32(table[4:]))
		if n <= 0 || n > min(len(block), len(rest)) {
			return Chunk{}, fmt.Errorf("a block of %d bytes is listed with %d: %w", len(block), n, objstore.Corrupt)
		}
		needs, err := expand(block, rest[:n])
		if err != nil {
			return Chunk{}, err
		}
		if checksum(block) != le.Uint32(table) {
			return Chunk{}, fmt.Errorf("a listed block has a wrong checksum: %w", objstore.Corrupt)
		}
		c.needs, table, rest = max(c.needs, needs), table[entrySize:], rest[n:]
	}
	if len(rest) > 0 {
		return Chunk{}, fmt.Errorf("%d bytes follow a block list: %w", len(rest), objstore.Corrupt)
	}
	return c, nil
}

func expand(block, stored []byte) (compress.Codec, error) {
	switch {
	case len(stored) == len(block):
		copy(block, stored)
		return compress.None, nil
	case compress.IsBase64(stored):
		return compress.Base64, compress.Expand(block, stored)
	}
	return compress.Zstd, compress.Expand(block, stored)
}
