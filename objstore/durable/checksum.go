package durable

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
)

// A JSON file's checksum is its first member, which earlier releases ignore. It
// covers the rest of the object.
const (
	checksumStart = `{"crc32c":"`
	checksumSize  = len(checksumStart) + len(`01234567"`)
)

var errChecksum = errors.New("checksum mismatch")

func checksumOf(rest []byte) []byte {
	return fmt.Appendf(nil, `%s%08x"`, checksumStart, crc32.Checksum(rest, crc32.MakeTable(crc32.Castagnoli)))
}

// AddChecksum returns an encoded JSON object with a member that holds its checksum.
func AddChecksum(object []byte) []byte {
	rest := object[1:]
	if string(object) != "{}" {
		rest = append([]byte{','}, rest...)
	}
	return append(checksumOf(rest), rest...)
}

// UnmarshalJSON decodes an object, after verifying its checksum if it has one.
func UnmarshalJSON[T any](b []byte, into *T) error {
	b = bytes.TrimSuffix(b, []byte("\n"))
	if bytes.HasPrefix(b, []byte(checksumStart)) && (len(b) < checksumSize || !bytes.HasPrefix(b, checksumOf(b[checksumSize:]))) {
		return errChecksum
	}
	return json.Unmarshal(b, into)
}
