package seal

import (
	"fmt"

	"pillarbox/objstore"
)

// BodySize returns how many bytes of a file an encrypted chunk holds, and needs no
// key. read fills p with the stored bytes at an offset.
func BodySize(read func(off uint32, p []byte) error) (int, error) {
	h, err := readHead(read)
	if err != nil {
		return 0, err
	}
	return h.size, nil
}

func readHead(read func(off uint32, p []byte) error) (*head, error) {
	b := make([]byte, headSize)
	if err := read(0, b); err != nil {
		return nil, err
	}
	return parseHead(b)
}

// ReadStored returns an encrypted chunk as it is stored, and needs no key. read
// fills p with the stored bytes at an offset.
func ReadStored(read func(off uint32, p []byte) error) ([]byte, error) {
	h, err := readHead(read)
	if err != nil {
		return nil, err
	}
	table := make([]byte, h.tableSize())
	if err := read(headSize, table); err != nil {
		return nil, err
	}
	if err := h.table(table); err != nil {
		return nil, err
	}
	b := make([]byte, h.ends[len(h.ends)-1])
	return b, read(0, b)
}

// Authenticate decrypts a whole stored chunk with its volume's key, and returns
// how many bytes of a file it holds. It fails with Corrupt or Unsupported.
func Authenticate(volumeKey []byte, id objstore.ChunkID, stored []byte) (size int, _ error) {
	h, err := parseHead(stored)
	if err != nil {
		return 0, err
	}
	if err := h.table(stored[headSize:]); err != nil {
		return 0, err
	}
	last := len(h.ends) - 1
	if len(stored) < h.ends[last] {
		return 0, fmt.Errorf("encrypted body is truncated to %d bytes: %w", len(stored), objstore.Corrupt)
	}
	aead, err := bodyKey(volumeKey, id, h)
	if err != nil {
		return 0, err
	}
	return h.size, new(codec).open(aead, h, 0, last, stored[h.begin(0):], 0, make([]byte, h.size))
}
