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
	"sync"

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

// Encode returns the list of a chunk of 1 to objstore.ChunkSize bytes, in buf if that is large enough.
func Encode(buf []byte, codec compress.Codec, data []byte) []byte {
	if most := lengthSize + tableSize(len(data)) + len(data); cap(buf) < most {
		buf = make([]byte, 0, most)
	}
	return appendBlocks(binary.LittleEndian.AppendUint32(buf[:0], uint32(len(data))), codec, data)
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

// Chunk is a chunk's contents, or their verified list.
type Chunk struct {
	length int
	data   []byte

	blocks []byte         // the list without the length; nil if there is data
	needs  compress.Codec // the lowest codec that has all its frames
}

// Plain returns a chunk that is not compressed.
func Plain(data []byte) Chunk { return Chunk{length: len(data), data: data} }

// Len returns the length of the contents.
func (c Chunk) Len() int { return c.length }

// Contents expands the list, if the chunk has one.
func (c Chunk) Contents() []byte {
	if c.blocks == nil {
		return c.data
	}
	data := make([]byte, c.length)
	if _, err := c.expandInto(func(at int) []byte { return data[at:] }); err != nil {
		panic(fmt.Sprint("a verified block list has changed: ", err))
	}
	return data
}

// AppendBlocks appends the table and the blocks. It compresses the chunk only if there is
// no list, or the codec lacks one of the list's frames.
func (c Chunk) AppendBlocks(b []byte, codec compress.Codec) []byte {
	if c.blocks != nil && c.needs <= codec {
		return append(b, c.blocks...)
	}
	return appendBlocks(b, codec, c.Contents())
}

var blockBuffers = sync.Pool{New: func() any { return new([compress.BlockSize]byte) }}

// Decode expands each block of a list and verifies its checksum. It keeps no block, so
// one buffer in the CPU's cache serves all. It fails with objstore.Corrupt.
func Decode(list []byte) (Chunk, error) {
	if len(list) < lengthSize {
		return Chunk{}, fmt.Errorf("block list of %d bytes: %w", len(list), objstore.Corrupt)
	}
	c := Chunk{length: int(binary.LittleEndian.Uint32(list)), blocks: list[lengthSize:]}
	if c.length <= 0 || c.length > objstore.ChunkSize || len(c.blocks) < tableSize(c.length) {
		return Chunk{}, fmt.Errorf("block list of %d bytes for a chunk of %d: %w", len(list), c.length, objstore.Corrupt)
	}
	buf, _ := blockBuffers.Get().(*[compress.BlockSize]byte)
	defer blockBuffers.Put(buf)
	var err error
	if c.needs, err = c.expandInto(func(int) []byte { return buf[:] }); err != nil {
		return Chunk{}, err
	}
	return c, nil
}

// expandInto expands and verifies the blocks. The function place returns the memory for the block at an offset.
func (c Chunk) expandInto(place func(at int) []byte) (needs compress.Codec, _ error) {
	le := binary.LittleEndian
	table, rest := c.blocks[:tableSize(c.length)], c.blocks[tableSize(c.length):]
	for at := 0; at < c.length; at += compress.BlockSize {
		block, n := place(at)[:min(compress.BlockSize, c.length-at)], int(le.Uint32(table[4:]))
		if n <= 0 || n > min(len(block), len(rest)) {
			return 0, fmt.Errorf("a block of %d bytes is listed with %d: %w", len(block), n, objstore.Corrupt)
		}
		codec, err := expand(block, rest[:n])
		if err != nil {
			return 0, err
		}
		if checksum(block) != le.Uint32(table) {
			return 0, fmt.Errorf("a listed block has a wrong checksum: %w", objstore.Corrupt)
		}
		needs, table, rest = max(needs, codec), table[entrySize:], rest[n:]
	}
	if len(rest) > 0 {
		return 0, fmt.Errorf("%d bytes follow a block list: %w", len(rest), objstore.Corrupt)
	}
	return needs, nil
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
