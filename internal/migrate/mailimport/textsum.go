package mailimport

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"mime"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailserver/decompress"
)

// textSum identifies a message in any export of its mailbox. It ignores carriage returns, a missing
// line end at the end, the header fields that hold flags and labels, and the choice of MIME boundaries.
type textSum [sha256.Size]byte

// stateFields are the header fields in which a mail program keeps its own notes on a message.
var stateFields = slices.Concat(serverFields, []string{
	"x-mozilla-status", "x-mozilla-status2", "x-mozilla-keys", "x-gmail-labels", "x-gm-thrid", "x-evolution",
})

// readpstBoundary is part of each boundary that readpst generates.
const readpstBoundary = "LibPST-iamunique"

// readpstInvitation matches the random name that readpst gives to the attachment of an invitation.
var readpstInvitation = regexp.MustCompile(`name="i\d+\.ics"`)

// textHasher computes a textSum. It hashes the number of each boundary in place of its text.
type textHasher struct {
	hash.Hash
	boundaries  map[string]int
	fromReadpst bool
}

func sumText(message []byte) textSum {
	text := bytes.ReplaceAll(message, []byte("\r"), nil)
	if len(text) > 0 && text[len(text)-1] != '\n' {
		text = append(text, '\n')
	}
	h := textHasher{Hash: sha256.New(), boundaries: map[string]int{}}
	text = h.header(text, stateFields)
	for len(text) > 0 {
		text = h.header(h.body(text), nil)
	}
	return textSum(h.Sum(nil))
}

// cutLine needs a text that ends with a line end.
func cutLine(text []byte) (line, rest []byte) {
	end := bytes.IndexByte(text, '\n') + 1
	return text[:end], text[end:]
}

// cutField returns the first line of a text with its continuation lines.
func cutField(text []byte) (field, rest []byte) {
	_, rest = cutLine(text)
	for len(rest) > 0 && isContinuation(rest) {
		_, rest = cutLine(rest)
	}
	return text[:len(text)-len(rest)], rest
}

// header hashes the header of a message or a part, and those of the messages that it wraps. It returns the rest.
func (h *textHasher) header(text []byte, ignored []string) []byte {
	wraps := false
	for len(text) > 0 {
		if text[0] == '\n' && !wraps {
			return text
		}
		if text[0] == '\n' {
			h.Write(text[:1])
			text, ignored, wraps = text[1:], nil, false
			continue
		}
		var field []byte
		field, text = cutField(text)
		if h.fromReadpst {
			field = readpstInvitation.ReplaceAll(field, []byte("name=\x00"))
		}
		name, value, _ := bytes.Cut(field, []byte(":"))
		switch lower := strings.ToLower(string(name)); {
		case lower == "content-type":
			wraps = h.contentType(string(value)) == "message/rfc822"
		case !slices.Contains(ignored, lower):
			h.Write(field)
		}
	}
	return nil
}

// contentType hashes the value of that field, and returns its media type.
func (h *textHasher) contentType(value string) string {
	kind, params, err := mime.ParseMediaType(value)
	boundary := params["boundary"]
	if err != nil || boundary == "" || !strings.HasPrefix(kind, "multipart/") {
		h.Write([]byte("content-type:" + value))
		return kind
	}
	if h.boundaries[boundary] == 0 {
		h.boundaries[boundary] = len(h.boundaries) + 1
	}
	h.fromReadpst = h.fromReadpst || strings.Contains(boundary, readpstBoundary)
	params["boundary"] = fmt.Sprint(h.boundaries[boundary])
	h.Write(fmt.Appendf(nil, "content-type:%s %q\n", kind, params))
	return kind
}

// body hashes a text up to the header of the next part, and returns the rest.
func (h *textHasher) body(text []byte) []byte {
	for len(h.boundaries) > 0 {
		i := bytes.Index(text, []byte("\n--"))
		if i < 0 {
			break
		}
		h.Write(text[:i])
		line, rest := cutLine(text[i+1:])
		mark := strings.TrimRight(string(line[2:]), " \t\n")
		if n := h.boundaries[mark]; n > 0 {
			h.Write(fmt.Appendf(nil, "\r%d\n", n)) // the text has no carriage return
			return rest
		}
		if n := h.boundaries[strings.TrimSuffix(mark, "--")]; n > 0 {
			h.Write(fmt.Appendf(nil, "\r%d--", n))
		} else {
			h.Write(text[i : i+len(line)])
		}
		text = text[i+len(line):] // from the line's end, which the next search needs
	}
	h.Write(text)
	return nil
}

// digest describes the exact bytes of a message.
type digest struct {
	sum  [8]byte // the start of the SHA-256
	size int64
}

func digestOf(message []byte) digest {
	sum := sha256.Sum256(message)
	return digest{[8]byte(sum[:]), int64(len(message))}
}

// digestKey names a message in one version of its file.
func digestKey(m *mboxFile, seg *segment) pathKey {
	return keyOf(fmt.Sprintln(m.path, m.modified.UnixNano(), m.Size(), seg.From, seg.Next))
}

// digester computes the digest of a message that is not in memory.
type digester struct {
	hash hash.Hash
	size int64
}

func (d *digester) Write(p []byte) (int, error) {
	d.size += int64(len(p))
	return d.hash.Write(p)
}

func (d *digester) digest() digest { return digest{[8]byte(d.hash.Sum(nil)), d.size} }

// fingerprint tells whether two files hold the same message, and whether they do so with the same bytes.
type fingerprint struct {
	text  textSum
	exact digest
}

func fingerprintOf(message []byte) fingerprint {
	return fingerprint{sumText(message), digestOf(message)}
}

var errLargeMessage = fmt.Errorf("the message is larger than the limit of %d GiB", decompress.MaxMessage>>30)

// readMessage reads a message of a known size into memory.
func readMessage(r io.Reader, size int64) ([]byte, error) {
	if size > decompress.MaxMessage {
		return nil, errLargeMessage
	}
	text := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	_, err := text.ReadFrom(io.LimitReader(r, decompress.MaxMessage))
	return text.Bytes(), err
}

// text returns the result of writeMessage.
func (seg *segment) text(r io.ReaderAt) ([]byte, error) {
	if seg.End-seg.Start > decompress.MaxMessage {
		return nil, fmt.Errorf("at offset %d: %w", seg.From, errLargeMessage)
	}
	text := bytes.NewBuffer(make([]byte, 0, seg.End-seg.Start+bytes.MinRead))
	err := seg.writeMessage(text, r)
	return text.Bytes(), err
}

// readMessageFile reads a file of a Maildir as it is.
func readMessageFile(path string) (_ []byte, err error) {
	f, err := openFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return readMessage(f, info.Size())
}

// fingerprintOfFile reads a file of a Maildir, which the mail server may have compressed.
func fingerprintOfFile(path string) (fingerprint, error) {
	text, err := readMessageFile(path)
	if err != nil {
		return fingerprint{}, err
	}
	if plain, err := decompress.Message(text); err == nil { // otherwise no export has it
		text = plain
	}
	return fingerprintOf(text), nil
}
