package mailimport

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// textSum identifies the text of a message. It ignores carriage returns, and a missing line end at the end.
type textSum = [sha256.Size]byte

// textHasher computes the SHA-256 of a message and its textSum. It hashes the bytes before the first carriage return only once.
type textHasher struct {
	exact, text hash.Hash // text is nil while both are equal
	last        byte
}

func newTextHasher() *textHasher { return &textHasher{exact: sha256.New(), last: '\n'} }

func (h *textHasher) Write(p []byte) (_ int, err error) {
	if len(p) > 0 {
		h.last = p[len(p)-1]
	}
	if h.text == nil && bytes.IndexByte(p, '\r') >= 0 {
		if h.text, err = h.exact.(hash.Cloner).Clone(); err != nil {
			return 0, err
		}
	}
	if h.text != nil {
		h.text.Write(bytes.ReplaceAll(p, []byte{'\r'}, nil))
	}
	return h.exact.Write(p)
}

// sums ends the message.
func (h *textHasher) sums() (exact []byte, text textSum) {
	if exact = h.exact.Sum(nil); h.text == nil {
		h.text = h.exact
	}
	if h.last != '\n' {
		h.text.Write([]byte{'\n'})
	}
	return exact, textSum(h.text.Sum(nil))
}

// textSumOf reads a file of a Maildir, which the mail server may have compressed.
func textSumOf(path string) (sum textSum, _ error) {
	f, err := openFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK)
	if err != nil {
		return sum, err
	}
	text, err := io.ReadAll(io.LimitReader(f, MaxExportedSize))
	if err := errors.Join(err, f.Close()); err != nil {
		return sum, err
	}
	if plain, err := Decompress(text); err == nil { // otherwise no export has it
		text = plain
	}
	if len(text) > 0 && text[len(text)-1] != '\n' {
		text = append(text, '\n')
	}
	return sha256.Sum256(bytes.ReplaceAll(text, []byte{'\r'}, nil)), nil
}
