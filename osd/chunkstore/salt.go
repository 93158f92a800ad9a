package chunkstore

import (
	"crypto/rand"
	"encoding/binary"
)

// A scan that meets a torn record looks for the next header inside it, where the bytes are
// a message's. So header checksums include a secret of the segment, which no sender knows.

// salt is a segment's secret, or 0 if it has none.
type salt uint32

const (
	saltedAt = 14 // in a segment's header: 1 if it has a salt
	saltAt   = 20 // the salt, and a checksum of the header up to there
)

// SetSalted decides whether new records go into salted segments, which older programs cannot read.
func (s *Store) SetSalted(on bool) { s.salted.Store(on) }

// Salted returns the value of SetSalted.
func (s *Store) Salted() bool { return s.salted.Load() }

func (s *Store) newSalt() (v salt) {
	for s.Salted() && v == 0 {
		var b [4]byte
		_, _ = rand.Read(b[:]) // never fails
		v = salt(binary.LittleEndian.Uint32(b[:]))
	}
	return v
}

// mask returns what is XORed into the header checksum of a record. The offset excludes
// a file that contains a copy of the segment itself.
func (v salt) mask(offset int64) uint32 {
	if v == 0 {
		return 0
	}
	return uint32(v) ^ uint32(offset)
}

// toggle adds the mask to an encoded record, or removes it.
func (v salt) toggle(record []byte, offset int64) []byte {
	binary.LittleEndian.PutUint32(record[4:], binary.LittleEndian.Uint32(record[4:])^v.mask(offset))
	return record
}

func decodeSalt(header []byte) (_ salt, ok bool) {
	le := binary.LittleEndian
	if header[saltedAt] == 0 {
		return 0, true
	}
	return salt(le.Uint32(header[saltAt:])), le.Uint32(header[saltAt+4:]) == checksum(header[:saltAt+4])
}
