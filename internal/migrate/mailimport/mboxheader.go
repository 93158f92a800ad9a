package mailimport

import (
	"bufio"
	"bytes"
	"io"
	"slices"
	"strconv"
	"strings"

	"pillarbox/internal/core/maildir"
)

const maxField = 64 << 10

// serverFields hold an IMAP server's state. The server hides them from its clients.
var serverFields = []string{"content-length", "status", "x-status", "x-uid", "x-keywords", "x-imap", "x-imapbase"}

// uidBase is the state of a folder that Dovecot or UW IMAP keeps in its first message.
type uidBase struct {
	validity, last uint32
	keywords       []string
}

// header holds the fields of a message's header that the import reads, unfolded.
type header struct {
	length, status, xStatus, uid, keywords, imap, imapBase, subject string
	mozilla, mozilla2, mozillaKeys, gmail, evolution                string
	received, date                                                  string

	fields     int  // that have been read
	delivered  bool // a field of a mail server has been read
	fromGoogle bool // a field of Google Takeout precedes those

	current *string // the field that a continuation line extends
}

func (h *header) field(name string) *string {
	switch name {
	case "content-length":
		return &h.length
	case "status":
		return &h.status
	case "x-status":
		return &h.xStatus
	case "x-uid":
		return &h.uid
	case "x-keywords":
		return &h.keywords
	case "x-imap":
		return &h.imap
	case "x-imapbase":
		return &h.imapBase
	case "subject":
		return &h.subject
	case "x-mozilla-status":
		return &h.mozilla
	case "x-mozilla-status2":
		return &h.mozilla2
	case "x-mozilla-keys":
		return &h.mozillaKeys
	case "x-gmail-labels":
		return &h.gmail
	case "x-evolution":
		return &h.evolution
	case "received":
		return &h.received
	case "date":
		return &h.date
	}
	return nil
}

func isContinuation(line []byte) bool { return line[0] == ' ' || line[0] == '\t' }

func (h *header) add(line []byte) {
	value := bytes.TrimRight(line, "\r\n")
	if !isContinuation(line) {
		var name []byte
		name, value, _ = bytes.Cut(value, []byte(":"))
		lower := strings.ToLower(string(name))
		h.current, h.fields = h.field(lower), h.fields+1
		h.delivered = h.delivered || lower == "received" || lower == "return-path"
		h.fromGoogle = h.fromGoogle || !h.delivered && (lower == "x-gmail-labels" || lower == "x-gm-thrid")
		// A mail reader puts its fields first. A later one came with the message.
		if h.current != nil && *h.current != "" && (h.current == &h.mozilla || h.current == &h.mozilla2 || h.current == &h.gmail || h.current == &h.received) {
			h.current = nil
		}
		if h.current != nil {
			*h.current = ""
		}
	}
	if h.current != nil && len(*h.current) < maxField {
		*h.current += string(value)
	}
}

// contentLength is -1 if the header has none.
func (h *header) contentLength() int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(h.length), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// isInternal recognizes the message that holds nothing but a folder's state.
func (h *header) isInternal() bool {
	return h.imap != "" && strings.Contains(h.subject, "DON'T DELETE THIS MESSAGE") && strings.Contains(h.subject, "FOLDER INTERNAL DATA")
}

// base returns the folder's state from the header of its first message, or nil.
func (h *header) base() *uidBase {
	words := strings.Fields(h.imapBase)
	if h.isInternal() {
		words = strings.Fields(h.imap)
	}
	if len(words) < 2 || parseNumber(words[0], 10) == 0 {
		return nil
	}
	return &uidBase{parseNumber(words[0], 10), parseNumber(words[1], 10), words[2:]}
}

// parseNumber returns 0 for anything but a number.
func parseNumber(s string, base int) uint32 {
	n, err := strconv.ParseUint(strings.TrimSpace(s), base, 32)
	if err != nil {
		return 0
	}
	return uint32(n)
}

// state is a message's flags and keywords.
type state struct {
	flags    []byte // as in Maildir
	keywords []string
	old      bool // a mail reader has shown it
}

func (s *state) set(flag byte, on bool) {
	if on {
		s.flags = append(s.flags, flag)
	}
}

func (s *state) applyTo(seg *segment) {
	slices.Sort(s.flags)
	seg.Flags, seg.Keywords = string(slices.Compact(s.flags)), s.keywords
	seg.Old = s.old || len(s.flags)+len(s.keywords) > 0
}

// addKeyword turns a label into an IMAP atom.
func (s *state) addKeyword(label string) {
	if _, encoded := maildir.DecodeName(label); !encoded {
		label = maildir.EncodeName(label)
	}
	s.keywords = append(s.keywords, strings.Map(func(r rune) rune {
		if strings.ContainsRune(` (){%*"\]`, r) {
			return '_'
		}
		return r
	}, label))
}

// fill takes a message's state from the program that last managed the mbox.
func (h *header) fill(seg *segment, separator string) {
	var s state
	switch managed := seg.Base != nil; {
	case !managed && h.mozilla != "":
		h.thunderbird(&s)
		seg.FromThunderbird = true
	case !managed && h.fromGoogle:
		seg.FromGoogle, seg.Gmail = true, parseLabels(h.gmail)
	case !managed && strings.Contains(h.evolution, "-"):
		h.evolutionFlags(&s)
	default:
		h.statusFlags(&s)
	}
	s.applyTo(seg)
	seg.UID, seg.Arrival = parseNumber(h.uid, 10), h.arrival(separator)
	seg.Internal = seg.From == 0 && h.isInternal()
}

func (h *header) statusFlags(s *state) {
	s.old = strings.Contains(h.status, "O")
	s.set('S', strings.Contains(h.status, "R"))
	for from, to := range map[string]byte{"A": 'R', "F": 'F', "D": 'T', "T": 'D'} {
		s.set(to, strings.Contains(h.xStatus, from))
	}
	for word := range strings.FieldsSeq(h.keywords) {
		if word = strings.Trim(word, ","); word != "" {
			s.addKeyword(word)
		}
	}
}

func (h *header) thunderbird(s *state) {
	const read, replied, starred, expunged, forwarded, imapDeleted = 0x1, 0x2, 0x4, 0x8, 0x1000, 0x200000
	bits := parseNumber(h.mozilla, 16)
	s.set('S', bits&read != 0)
	s.set('R', bits&replied != 0)
	s.set('F', bits&starred != 0)
	s.set('T', bits&expunged != 0 || parseNumber(h.mozilla2, 16)&imapDeleted != 0)
	if bits&forwarded != 0 {
		s.addKeyword("$Forwarded")
	}
	for word := range strings.FieldsSeq(h.mozillaKeys) {
		s.addKeyword(word)
	}
}

// evolutionFlags reads a field such as "00000001-0010": a UID and flags.
func (h *header) evolutionFlags(s *state) {
	_, rest, _ := strings.Cut(h.evolution, "-")
	bits := parseNumber(rest[:min(4, len(rest))], 16)
	for i, flag := range []byte("RTDFS") {
		s.set(flag, bits&(1<<i) != 0)
	}
}

// copyHeader copies a header without the server's fields.
func copyHeader(w io.Writer, r io.ReaderAt, from, to int64) error {
	in := bufio.NewReader(io.NewSectionReader(r, from, to-from))
	for hidden, lineStart := false, true; from < to; {
		line, err := in.ReadSlice('\n')
		if from += int64(len(line)); err != nil && err != bufio.ErrBufferFull && from < to {
			return io.ErrUnexpectedEOF
		}
		if lineStart && !isContinuation(line) {
			name, _, found := bytes.Cut(line, []byte(":"))
			hidden = found && slices.Contains(serverFields, strings.ToLower(string(name)))
		}
		if lineStart = err == nil; !hidden {
			if _, err := w.Write(line); err != nil {
				return err
			}
		}
	}
	return nil
}
