package mailimport

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"pillarbox/internal/core/scratch"
	"pillarbox/internal/mailserver/decompress"
)

const (
	sniffSize  = 16 << 10
	maxLayers  = 4 // of compression
	utf16Layer = "UTF-16"
)

func magic(prefixes ...string) func([]byte) bool {
	return func(head []byte) bool {
		for _, p := range prefixes {
			if bytes.HasPrefix(head, []byte(p)) {
				return true
			}
		}
		return false
	}
}

// decoded is a file's contents without its layers.
type decoded struct {
	*bufio.Reader
	layers []string
	head   []byte // the start, valid until the first read
	lead   int    // bytes of head that are empty lines
}

// push reads on from r.
func (d *decoded) push(r io.Reader) (err error) {
	d.Reader = bufio.NewReaderSize(r, sniffSize)
	if d.head, err = d.Peek(sniffSize); err != nil && err != io.EOF {
		return fmt.Errorf("read %s: %w", d.format("the file"), err)
	}
	return nil
}

func decode(r io.Reader) (d decoded, err error) {
	file := &decompress.Meter{File: r}
	for err = d.push(file); err == nil && len(d.layers) < maxLayers; err = d.push(file.Limit(r)) {
		var format decompress.Format
		r, format, err = decompress.Reader(d.Reader, decompress.LargeWindow)
		if format == decompress.None {
			break
		}
		d.layers = append(d.layers, string(format))
		if err != nil {
			return d, fmt.Errorf("read %s: %w", d.format("the file"), err)
		}
	}
	if err != nil {
		return d, err
	}
	raw := string(d.head[:min(3, len(d.head))])
	err = d.push(transform.NewReader(d.Reader, textDecoder()))
	if !bytes.HasPrefix(d.head, []byte(raw)) { // the file cannot be read in place
		name := utf16Layer
		if utf8.ValidString(raw) {
			name = "byte order mark"
		}
		d.layers = append(d.layers, name)
	}
	d.lead = len(d.head) - len(bytes.TrimLeft(d.head, " \t\r\n"))
	return d, err
}

// textDecoder honours a byte order mark, and otherwise changes nothing.
func textDecoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }

// unreadable returns an error for mail that must be converted with another program.
func (d decoded) unreadable() error {
	line, _, _ := bytes.Cut(d.head[d.lead:], []byte("\n"))
	plain := bytes.ReplaceAll(d.head[d.lead:], []byte{0}, nil)
	switch {
	case !bytes.HasPrefix(plain, fromSpace) && !startsHeader(bytes.ReplaceAll(bytes.ReplaceAll(plain, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))):
	case bytes.IndexByte(line[:min(2, len(line))], 0) >= 0:
		return errors.New("its first line has NUL bytes, as in UTF-16 without a byte order mark; convert it to UTF-8 with iconv")
	case bytes.ContainsRune(bytes.TrimRight(line, "\r"), '\r'):
		return errors.New(`its lines end with CR alone; convert it with tr '\r' '\n'`)
	}
	return nil
}

func (d decoded) format(name string) string {
	if len(d.layers) == 0 {
		return name
	}
	return name + " (" + strings.Join(d.layers, ", ") + ")"
}

// content is what a file outside a Maildir holds.
type content struct {
	mbox, message, empty bool
	eml, takeout         bool   // it is a message with that suffix; it is an mbox of Google Takeout
	other                string // describes anything else
}

const notMbox = "not an mbox"

func sniff(path string) (content, error) {
	f, err := os.Open(path)
	if err != nil {
		return content{}, err
	}
	defer func() { _ = f.Close() }() // it was only read
	d, err := decode(f)
	if err != nil && len(d.layers) == 0 {
		return content{}, err
	} else if err != nil {
		return content{other: "cannot " + err.Error()}, nil
	}
	text := d.head[d.lead:]
	line, rest, _ := bytes.Cut(text, []byte("\n"))
	_, dated := fromDate(line)
	switch {
	case len(text) == 0 && len(d.head) < sniffSize:
		return content{empty: true}, nil
	case isEmlName(path) && (isFromLine(line) || headerField.Match(line) || d.unreadable() != nil):
		return content{message: true, eml: true, other: "a message that is not among mail folders; to convert it, import it by itself"}, nil
	case dated || isFromLine(line) && startsHeader(rest):
		return content{mbox: true, takeout: isTakeout(text)}, nil
	case d.unreadable() != nil: // reading it fails with the cause
		return content{mbox: true}, nil
	case magic("PK\x03\x04", "7z\xbc\xaf", "Rar!")(text) || bytes.HasPrefix(d.head[min(257, len(d.head)):], []byte("ustar")):
		return content{other: "an archive; unpack it and import its contents"}, nil
	case startsHeader(text):
		return content{message: true, other: "a single message, or an mbox without its first From line"}, nil
	}
	return content{other: notMbox}, nil
}

// isTakeout reports whether Google has written the first message of an mbox, and no mail program has managed it since.
func isTakeout(text []byte) bool {
	var h header
	_, rest, _ := bytes.Cut(text, []byte("\n"))
	for line := range bytes.Lines(rest) {
		if blank(line) {
			break
		}
		h.add(line)
	}
	return h.fromGoogle && h.mozilla == "" && h.base() == nil
}

// mboxFile is an open mbox that starts with its first separator. Several jobs read it,
// and the last one closes it. If a run ends early, the garbage collector does.
type mboxFile struct {
	*io.SectionReader
	path     string
	modified time.Time
	format   string
	lines    int // before the first separator

	file  *os.File
	users atomic.Int32
}

// openMbox reads a plain file in place. It unpacks any other into a temporary file.
func openMbox(e *entry) (_ *mboxFile, err error) {
	f, err := os.Open(e.src)
	if err != nil {
		return nil, fmt.Errorf("open an mbox: %w", err)
	}
	size := e.st.Size
	d, err := decode(io.NewSectionReader(f, 0, size))
	if err == nil {
		err = d.unreadable()
	}
	if err != nil {
		return nil, errors.Join(at("mbox", e.src, err), f.Close())
	}
	m := &mboxFile{path: e.src, modified: time.Unix(0, mtimeOf(&e.st)), format: d.format("mbox"), lines: bytes.Count(d.head[:d.lead], []byte("\n")), file: f}
	if len(d.layers) > 0 {
		m.file, size, err = spool(d)
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, at("unpack", e.src, err)
		}
	}
	m.SectionReader = io.NewSectionReader(m.file, int64(d.lead), size-int64(d.lead))
	m.users.Add(1)
	return m, nil
}

func spool(r io.Reader) (*os.File, int64, error) {
	f, err := os.CreateTemp(scratch.Dir(), "pillarbox-import-")
	if err != nil {
		return nil, 0, err
	}
	err = os.Remove(f.Name())
	n, copyErr := io.Copy(f, r)
	if err = errors.Join(err, copyErr); err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, n, nil
}

func (m *mboxFile) release() error {
	if m.users.Add(-1) > 0 {
		return nil
	}
	return m.file.Close()
}

// lineCounter finds the line numbers of ascending offsets.
type lineCounter struct {
	m      *mboxFile
	offset int64
	lines  int
}

func (c *lineCounter) Write(p []byte) (int, error) {
	c.lines += bytes.Count(p, []byte("\n"))
	return len(p), nil
}

func (c *lineCounter) lineAt(offset int64) (int, error) {
	err := copyRange(c, c.m, c.offset, max(offset, c.offset))
	c.offset = max(offset, c.offset)
	return c.m.lines + c.lines + 1, err
}
