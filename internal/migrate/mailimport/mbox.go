package mailimport

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"
)

// segment is one message of an mbox, by offsets in the file. The bytes from
// End to Next are the empty line that ends the message, or nothing.
type segment struct {
	From    int64 // of the line "From "
	Start   int64 // of the message
	Body    int64 // behind the empty line that ends the header; End if there is none
	End     int64
	Next    int64
	Unquote bool // lines ">From " of the body lose one ">"

	Date     time.Time // of the line "From "; zero if it tells none
	Arrival  time.Time // see header.arrival
	Flags    string    // for Maildir, in order
	Old      bool      // a mail reader has seen it in the mailbox
	Internal bool      // a mail reader's notes, not a message
	Exported bool      // package mailexport has written it

	Keywords []string
	UID      uint32
	Base     *uidBase // set if an IMAP server managed the mbox
	Doubts   []doubt  // about the lines up to Next

	FromGoogle bool
	Gmail      []string  // its labels
	Labels     labelling // see labelRules.apply

	FromThunderbird bool
}

// hasLooseDate reports whether another export may give the message another arrival date. Without one it gets
// the time of its file, and Thunderbird dates a message when it writes it to a folder.
func (seg *segment) hasLooseDate() bool { return seg.Arrival.IsZero() || seg.FromThunderbird }

// errNotMbox says that a file does not begin with a line "From ".
var errNotMbox = errors.New(`not an mbox: no line "From " at its beginning`)

// linePrefix is how much of a line is looked at, in bytes.
const linePrefix = 4096

// mboxScanner reads lines of an mbox.
type mboxScanner struct {
	r      io.ReaderAt
	size   int64
	br     *bufio.Reader
	strict bool   // the first separator has a date
	line   []byte // the last one read, cut to linePrefix
	at     int64  // where it begins
	pos    int64  // where the one behind it begins
	again  bool   // next gives the same line once more

	patches bool     // the first separator is that of a Git patch
	quoted  bool     // every line of this message that begins like a separator is quoted
	base    *uidBase // from the first message
	ahead   []byte   // for peek
}

var fromSpace = []byte("From ")

func newScanner(r io.ReaderAt, size int64) *mboxScanner {
	s := &mboxScanner{r: r, size: size, br: bufio.NewReaderSize(nil, int(min(size, 64<<10))), line: make([]byte, 0, linePrefix)}
	s.seek(0)
	return s
}

// indexMbox finds the messages of an mbox of size bytes, in order; every byte
// belongs to one of them or to what separates them. judge decides which lines
// separate. A Content-Length counts only if it leads to the end or to such a line.
func indexMbox(r io.ReaderAt, size int64, fn func(segment) error) error {
	if size == 0 {
		return nil
	}
	s := newScanner(r, size)
	if err := s.next(); err != nil {
		return err
	}
	if !isFromLine(s.line) {
		return errNotMbox
	}
	_, s.strict = fromDate(s.line)
	s.patches = bytes.Contains(s.line, gitDate)
	for {
		seg, err := s.message()
		if err != nil {
			return fmt.Errorf("message at offset %d: %w", seg.From, err)
		}
		if err := fn(seg); err != nil {
			return err
		}
		if seg.Next == size {
			return nil
		}
		s.seek(seg.Next)
		if err := s.next(); err != nil {
			return fmt.Errorf("separator at offset %d: %w", seg.Next, err)
		}
	}
}

// seek makes the line at pos the next one.
func (s *mboxScanner) seek(pos int64) {
	if s.again = pos == s.at && s.pos > pos; !s.again {
		s.pos = pos
		s.br.Reset(io.NewSectionReader(s.r, pos, s.size-pos))
	}
}

// next reads a line. io.EOF: there is none.
func (s *mboxScanner) next() error {
	if s.again {
		s.again = false
		return nil
	}
	s.at, s.line = s.pos, s.line[:0]
	for {
		b, err := s.br.ReadSlice('\n')
		s.line = append(s.line, b[:min(len(b), linePrefix-len(s.line))]...)
		s.pos += int64(len(b))
		switch {
		case err == nil, err == io.EOF && s.pos > s.at:
			return nil
		case err == io.EOF && s.pos < s.size:
			return io.ErrUnexpectedEOF // it shrank
		case err != bufio.ErrBufferFull:
			return err
		}
	}
}

// message finds the end of the message whose separator was just read.
func (s *mboxScanner) message() (segment, error) {
	seg := segment{From: s.at, Start: s.pos, Unquote: true}
	seg.Date, _ = fromDate(s.line)
	separator := string(s.line)
	var head header
	ended := false
	for !ended {
		err := s.next()
		if err == nil && blank(s.line) {
			break
		}
		if ended = err == io.EOF; err == nil {
			ended, err = s.separates(&seg, false)
		}
		if !ended && err != nil {
			return seg, err
		} else if !ended && head.endsExportFields(s.line) {
			err := s.exported(&seg, &head, separator)
			return seg, err
		} else if !ended {
			head.add(s.line)
		}
	}
	if seg.From == 0 {
		s.base = head.base()
	}
	seg.Base = s.base
	if head.fill(&seg, separator); ended { // at the end of the file, at is its size
		seg.End, seg.Next, seg.Body = s.at, s.at, s.at
		return seg, nil
	}
	seg.Body = s.pos
	if fits, err := s.byLength(&seg, head.contentLength()); fits || err != nil {
		return seg, err
	}
	err := s.byLines(&seg)
	if seg.Next < s.size && seg.Next-seg.Body < head.contentLength() {
		seg.Doubts = append(seg.Doubts, doubt{seg.Next, doubtLength})
	}
	return seg, err
}

// byLines ends the message at the next separator.
func (s *mboxScanner) byLines(seg *segment) error {
	end := seg.Body // if a separator is next: without the empty line before it
	empty := true
	for {
		err := s.next()
		switch {
		case err == io.EOF:
			if seg.End, seg.Next = s.size, s.size; empty {
				seg.End = end
			}
			return nil
		case err != nil:
			return err
		}
		if separates, err := s.separates(seg, empty); separates || err != nil {
			if seg.End, seg.Next = s.at, s.at; empty {
				seg.End = end
			}
			return err
		}
		if empty = blank(s.line); empty {
			end = s.at
		}
	}
}

// byLength ends the message where its Content-Length says, if that fits.
func (s *mboxScanner) byLength(seg *segment, length int64) (bool, error) {
	if length < 0 || length > s.size-seg.Body {
		return false, nil
	}
	end := seg.Body + length
	buf := make([]byte, 2)
	n, err := s.r.ReadAt(buf, end)
	if err != nil && err != io.EOF {
		return false, err
	}
	rest := buf[:min(int64(n), s.size-end)]
	next := end
	for _, nl := range []string{"\r\n", "\n"} {
		if bytes.HasPrefix(rest, []byte(nl)) {
			next += int64(len(nl))
			break
		}
	}
	if separates, err := s.separatesAt(next); next != s.size && !separates || err != nil {
		return false, err
	}
	if next == end && end > seg.Body && next != s.size { // a separator begins a line
		var last [1]byte
		if _, err := s.r.ReadAt(last[:], end-1); err != nil || last[0] != '\n' {
			return false, err
		}
	}
	// A writer that left a line "From " alone quotes none.
	quoted := true
	for s.pos < end {
		if err := s.next(); err != nil {
			return false, err
		}
		if bytes.HasPrefix(s.line, fromSpace) && s.at < end {
			quoted = false
			break
		}
	}
	seg.End, seg.Next, seg.Unquote = end, next, quoted
	return true, nil
}

func blank(line []byte) bool { return string(line) == "\n" || string(line) == "\r\n" }

// writeMessage writes a message as it was before it came into the mbox.
func (seg *segment) writeMessage(w io.Writer, r io.ReaderAt) error {
	writeHeader := copyRange
	if seg.Base != nil {
		writeHeader = copyHeader
	}
	if err := writeHeader(w, r, seg.Start, min(seg.Body, seg.End)); err != nil || seg.Body >= seg.End {
		return err
	}
	if !seg.Unquote || seg.Base != nil { // the server showed the body as it is, under the same UID
		return copyRange(w, r, seg.Body, seg.End)
	}
	br := bufio.NewReaderSize(io.NewSectionReader(r, seg.Body, seg.End-seg.Body), int(min(seg.End-seg.Body, 64<<10)))
	lineStart := true
	for left := seg.End - seg.Body; left > 0; {
		if lineStart && quotedFrom(br) {
			if _, err := br.Discard(1); err != nil {
				return err
			}
			left--
		}
		b, err := br.ReadSlice('\n')
		if _, err := w.Write(b); err != nil {
			return err
		}
		left -= int64(len(b))
		lineStart = err == nil
		if err == io.EOF && left > 0 {
			return io.ErrUnexpectedEOF
		}
		if err != nil && err != io.EOF && err != bufio.ErrBufferFull {
			return err
		}
	}
	return nil
}

// quotedFrom says whether a line ">From ", with any number of ">", is next. An
// error of reading shows again in the caller's next read.
func quotedFrom(br *bufio.Reader) bool {
	for n := 64; ; n *= 8 {
		n = min(n, br.Size())
		b, _ := br.Peek(n)
		rest := bytes.TrimLeft(b, ">")
		if len(rest) >= len(fromSpace) || len(b) < n || n == br.Size() {
			return len(rest) < len(b) && bytes.HasPrefix(rest, fromSpace)
		}
	}
}

func copyRange(w io.Writer, r io.ReaderAt, from, to int64) error {
	n, err := io.Copy(w, io.NewSectionReader(r, from, to-from))
	if err == nil && n < to-from {
		err = io.ErrUnexpectedEOF
	}
	return err
}
