package dboxfile

import (
	"bytes"
	"crypto/sha256"
	"io"
	"regexp"
)

// traceSize covers the first two Received fields of a message.
const traceSize = 4 << 10

var receivedField = regexp.MustCompile(`(?m)^Received: .*\n(?:[ \t].*\n)*`)

// Delivery identifies the queue entry from which a message was delivered, so that all attempts have the same result.
// The MTA's Received field has the entry's ID, and Dovecot's LMTP adds one of its own for each attempt.
// The result is empty for a message without the MTA's field, and for a compressed or encrypted one.
func (r Record) Delivery() (string, error) {
	text := io.NewSectionReader(r.from, r.Offset+leadSize, r.textSize)
	start, err := io.ReadAll(io.LimitReader(text, traceSize))
	header, _, _ := bytes.Cut(start, []byte("\n\n"))
	fields, skip := receivedField.FindAllIndex(start[:min(len(header)+1, len(start))], 2), 0
	if len(fields) > 0 && bytes.Contains(start[fields[0][0]:fields[0][1]], []byte(" with LMTP")) {
		skip, fields = fields[0][1], fields[1:]
	}
	if err != nil || len(fields) == 0 {
		return "", err
	}
	sum := sha256.New()
	_, err = io.Copy(sum, io.MultiReader(bytes.NewReader(start[skip:]), text))
	return string(sum.Sum(nil)), err
}
