// Package dboxfile finds the messages in a file of Dovecot's sdbox or mdbox format, also after damage.
//
// A file is a header line and a sequence of records. A record has a line with the size of its text,
// the text, and lines of metadata up to an empty one. The format has no checksum, so a text that was
// changed in place still counts as intact.
package dboxfile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	recordMark   = "\x01\x02N "
	metadataMark = "\n\x01\x03\n"
	leadSize     = 30 // of the line that begins a record

	maxStart    = math.MaxUint32 // Dovecot's index stores no larger offset
	maxMetadata = 256 << 10
	searchSize  = 64 << 10

	keyGUID, keyFolder, keyVirtualSize = "G", "B", "V"
)

// BrokenSuffix marks a file that was set aside as damaged. Dovecot uses and ignores such names.
const BrokenSuffix = ".broken"

// BrokenName returns a free name for a damaged file.
func BrokenName(name string, ino uint64) string { return fmt.Sprint(name, ".", ino, BrokenSuffix) }

var (
	headerLine = regexp.MustCompile(`^[12] M1e[ -~]*\n`)
	// metadataLine requires hexadecimal values for the date and the sizes. Dovecot cannot fetch a message with others.
	metadataLine = regexp.MustCompile(`^(?:[RVZ][0-9A-Fa-f]+\n$|[ A-QS-UW-Y])`)
	noDigit      = regexp.MustCompile(`\D`)
	leadLine     = regexp.MustCompile(`^` + recordMark + `[ 0-9A-Fa-f]{8} 0000([0-9A-Fa-f]{12})\n$`)
)

// Record is an intact message.
type Record struct {
	Offset, Size int64 // of the whole record, as in Dovecot's index

	from     io.ReaderAt
	textSize int64
	metadata []string // each begins with its key
}

func (r Record) value(key string) string {
	for _, line := range r.metadata {
		if value, found := strings.CutPrefix(line, key); found {
			return value
		}
	}
	return ""
}

// GUID identifies the message across copies and moves.
func (r Record) GUID() string { return r.value(keyGUID) }

// VirtualSize returns the size that IMAP shows, or 0 if the record does not state it.
func (r Record) VirtualSize() int64 {
	size, _ := strconv.ParseInt(r.value(keyVirtualSize), 16, 64)
	return size
}

// HasGarbledGUIDOf reports whether the GUID has the digits of an earlier record's, but other letters. A script that changes digits
// destroys the record. Two messages of one process can differ in the same way, so the records must have the same place.
func (r Record) HasGarbledGUIDOf(earlier Record) bool {
	shape := func(r Record) string { return noDigit.ReplaceAllString(r.GUID(), "_") }
	return r.GUID() != earlier.GUID() && shape(r) == shape(earlier)
}

// Folder returns the directory of the folder that first had the message, relative to that of all folders.
func (r Record) Folder() string { return r.value(keyFolder) }

// InInbox returns the record without its folder. A rebuild of the indexes puts such a message into the inbox.
func (r Record) InInbox() Record {
	r.metadata = slices.DeleteFunc(slices.Clone(r.metadata), func(line string) bool { return strings.HasPrefix(line, keyFolder) })
	return r
}

// Text returns the message as it is stored, which may be compressed or encrypted.
func (r Record) Text() *io.SectionReader {
	return io.NewSectionReader(r.from, r.Offset+leadSize, r.textSize)
}

func (r Record) copyText(w io.Writer) error {
	_, err := io.CopyN(w, r.Text(), r.textSize)
	return err
}

// Sum returns a checksum of the stored text.
func (r Record) Sum() (string, error) {
	sum := sha256.New()
	err := r.copyText(sum)
	return string(sum.Sum(nil)), err
}

// SameText reads both messages.
func (r Record) SameText(other Record) (bool, error) {
	a, errA := r.Sum()
	b, errB := other.Sum()
	return a == b, errors.Join(errA, errB)
}

// Contents describes a file. Its records are valid while the file can be read.
type Contents struct {
	Size    int64
	First   int64 // where the header ends, or 0 if it is damaged
	Records []Record
}

// IntactUntil returns the end of the records that follow each other from an offset, or that offset.
func (c Contents) IntactUntil(offset int64) int64 {
	for _, r := range c.Records {
		if r.Offset == offset {
			offset += r.Size
		}
	}
	return offset
}

// IsIntact reports whether the file has a header, and after it only records.
func (c Contents) IsIntact() bool { return c.First > 0 && c.IntactUntil(c.First) == c.Size }

// Scan skips the damaged parts of a file. It fails only if the file cannot be read.
func Scan(from io.ReaderAt, size int64) (Contents, error) {
	file, c := io.NewSectionReader(from, 0, size), Contents{Size: size}
	head, err := readAt(file, 0, 256)
	if header := headerLine.FindSubmatch(head); header != nil {
		c.First = int64(len(header[0]))
	}
	for offset := c.First; err == nil && offset < min(size, maxStart); {
		var r Record
		if r, err = recordAt(file, offset); r.Size > 0 {
			c.Records, offset = append(c.Records, r), offset+r.Size
		} else if err == nil {
			offset, err = nextCandidate(file, offset+1)
		}
	}
	return c, err
}

// readAt returns fewer bytes at the end of the file.
func readAt(file io.ReaderAt, offset int64, length int) ([]byte, error) {
	data := make([]byte, length)
	n, err := file.ReadAt(data, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data[:n], err
}

// nextCandidate returns an offset before which no further record begins.
func nextCandidate(file io.ReaderAt, offset int64) (int64, error) {
	data, err := readAt(file, offset, searchSize+len(recordMark))
	if i := bytes.Index(data, []byte(recordMark)); i >= 0 {
		return offset + int64(i), err
	}
	return offset + searchSize, err
}

// recordAt returns the zero value if no intact record begins at the offset.
func recordAt(file io.ReaderAt, offset int64) (Record, error) {
	lead, err := readAt(file, offset, leadSize)
	match := leadLine.FindSubmatch(lead)
	if err != nil || match == nil {
		return Record{}, err
	}
	r := Record{Offset: offset, from: file}
	r.textSize, _ = strconv.ParseInt(string(match[1]), 16, 64) // twelve hexadecimal digits
	end := offset + leadSize + r.textSize
	if mark, err := readAt(file, end, len(metadataMark)); err != nil || string(mark) != metadataMark {
		return Record{}, err
	}
	end += int64(len(metadataMark))
	for lines := bufio.NewReaderSize(io.NewSectionReader(file, end, maxMetadata), 256); ; {
		line, err := lines.ReadString('\n')
		switch end += int64(len(line)); {
		case errors.Is(err, io.EOF):
			return Record{}, nil
		case err != nil:
			return Record{}, err
		case line == "\n" && r.GUID() != "":
			r.Size = end - offset
			return r, nil
		case !metadataLine.MatchString(line):
			return Record{}, nil
		}
		r.metadata = append(r.metadata, strings.TrimSuffix(line, "\n"))
	}
}

// Write writes a whole file.
func Write(w io.Writer, created time.Time, records []Record) error {
	out := bufio.NewWriterSize(w, 1<<20)
	_, _ = fmt.Fprintf(out, "2 M1e C%x\n", created.Unix()) // Flush returns the first error
	for _, r := range records {
		_, _ = fmt.Fprintf(out, "%s%8s %016X\n", recordMark, "", r.textSize)
		if err := r.copyText(out); err != nil {
			return err
		}
		_, _ = out.WriteString(metadataMark + strings.Join(r.metadata, "\n") + "\n\n")
	}
	return out.Flush()
}
