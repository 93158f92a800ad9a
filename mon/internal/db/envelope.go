package db

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"

	"pillarbox/objstore"
)

// The monitor's values are stored in an envelope: format (1), CRC-32C of format,
// key and value (4, big-endian), value.
const (
	ValueFormat   = 1
	IndexedFormat = 2 // of KeyS3 only: the users are in the indexed layout
	SealSize      = 5
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// SealSum is the checksum of an envelope.
func SealSum(format byte, key string, value []byte) uint32 {
	sum := crc32.Update(0, castagnoli, []byte{format})
	return crc32.Update(crc32.Update(sum, castagnoli, []byte(key)), castagnoli, value)
}

// Seal puts a value of key into its envelope.
func Seal(key string, value []byte) string { return SealAs(ValueFormat, key, value) }

// SealAs is Seal with another format.
func SealAs(format byte, key string, value []byte) string {
	b := binary.BigEndian.AppendUint32([]byte{format}, SealSum(format, key, value))
	return string(append(b, value...))
}

// Unseal takes a value of key out of its envelope. Corrupt; Unsupported for a
// newer format.
func Unseal(key string, b []byte) ([]byte, error) {
	if len(b) < SealSize || SealSum(b[0], key, b[SealSize:]) != binary.BigEndian.Uint32(b[1:]) {
		if json.Valid(b) {
			return nil, fmt.Errorf("value of %s has no checksum, as before the first release: %w", key, objstore.Corrupt)
		}
		return nil, fmt.Errorf("checksum of the value of %s: %w", key, objstore.Corrupt)
	}
	if b[0] != ValueFormat && (key != KeyS3 || b[0] != IndexedFormat) {
		return nil, fmt.Errorf("value of %s has format %d, this Pillarbox reads %d: %w", key, b[0], ValueFormat, objstore.Unsupported)
	}
	return b[SealSize:], nil
}

// KeyS3 is the only key whose value has two formats.
const KeyS3 = "pillarbox/s3"
