package trash

import (
	"bytes"
	"context"
	"encoding/binary"

	"pillarbox/internal/core/maildir"
)

const maxIndexLog = 64 << 20

// indexDeleted reports whether Dovecot has marked the index in a removed directory as deleted.
// It would never open that folder again.
func (m *Mount) indexDeleted(ctx context.Context, d *directory) (bool, error) {
	f := d.controlFile(maildir.IndexLogFile)
	if f == nil {
		return false, nil
	}
	var log bytes.Buffer
	err := m.read(ctx, &log, f, maxIndexLog)
	return marksDeletion(log.Bytes()), err
}

// marksDeletion reads a transaction log. Its header states its own length. Each record begins
// with its length in words, as four groups of seven bits, and its type.
func marksDeletion(log []byte) (deleted bool) {
	const recordHead, typeMask, typeDeleted, typeUndeleted = 8, 0x0fffffff, 0x20000, 0x40000
	if len(log) < 4 {
		return false
	}
	for at := int(binary.NativeEndian.Uint16(log[2:])); at+recordHead <= len(log); {
		words := 0
		for _, b := range log[at : at+4] {
			words = words<<7 | int(b&0x7f)
		}
		if 4*words < recordHead {
			break
		}
		if kind := binary.NativeEndian.Uint32(log[at+4:]) & typeMask; kind == typeDeleted || kind == typeUndeleted {
			deleted = kind == typeDeleted
		}
		at += 4 * words
	}
	return deleted
}
