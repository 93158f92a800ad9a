package mailimport

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// textSum identifies the text of a message. It ignores carriage returns, and a missing line end at the end.
type textSum = [sha256.Size]byte

// digest describes the exact bytes of a converted message.
type digest struct {
	sum  [8]byte // the start of the SHA-256
	size int64
}

// digestKey names a message in one version of its file.
func digestKey(m *mboxFile, seg *segment) pathKey {
	return keyOf(fmt.Sprintln(m.path, m.modified.UnixNano(), m.Size(), seg.From, seg.Next))
}

// textHasher computes the digest of a message and, with findsText, its textSum. It hashes the bytes before the first carriage return only once.
type textHasher struct {
	exact, text hash.Hash // text is nil while both are equal
	findsText   bool
	size        int64
	last        byte
}

func (h *textHasher) Write(p []byte) (_ int, err error) {
	if len(p) > 0 {
		h.size, h.last = h.size+int64(len(p)), p[len(p)-1]
	}
	if h.findsText && h.text == nil && bytes.IndexByte(p, '\r') >= 0 {
		if h.text, err = h.exact.(hash.Cloner).Clone(); err != nil {
			return 0, err
		}
	}
	if h.text != nil {
		h.text.Write(bytes.ReplaceAll(p, []byte{'\r'}, nil))
	}
	return h.exact.Write(p)
}

func (h *textHasher) digest() digest { return digest{[8]byte(h.exact.Sum(nil)), h.size} }

// textSum must be the last call.
func (h *textHasher) textSum() textSum {
	if h.text == nil {
		h.text = h.exact
	}
	if h.size > 0 && h.last != '\n' {
		h.text.Write([]byte{'\n'})
	}
	return textSum(h.text.Sum(nil))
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
	h := textHasher{exact: sha256.New(), findsText: true}
	_, err = h.Write(text)
	return h.textSum(), err
}
