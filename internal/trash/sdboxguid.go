package trash

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// maxTrailer limits the metadata that is read from the end of an sdbox file.
const maxTrailer = 16 << 10

// parseSdboxGUID returns the message's GUID from the end of an sdbox file, or "".
func parseSdboxGUID(end []byte) string {
	start := bytes.LastIndex(end, []byte("\n\x01\x03\n"))
	if start < 0 {
		return ""
	}
	_, rest, _ := strings.Cut(string(end[start:]), "\nG")
	guid, _, _ := strings.Cut(rest, "\n")
	return guid
}

func (m *Mount) sdboxGUID(ctx context.Context, f *file) (string, error) {
	var end bytes.Buffer
	err := m.readRange(ctx, &end, f, f.Attr.Size-min(f.Attr.Size, maxTrailer), f.Attr.Size)
	return parseSdboxGUID(end.Bytes()), err
}

func (m *Mount) liveSdboxGUID(path string, size int64) (string, error) {
	var end []byte
	err := m.inDir(filepath.Dir(path), func(dir *os.File) error {
		f, err := openAt(dir, filepath.Base(path), unix.O_RDONLY, 0)
		if err != nil {
			return err
		}
		end, err = io.ReadAll(io.NewSectionReader(f, max(0, size-maxTrailer), maxTrailer))
		return errors.Join(err, f.Close())
	})
	return parseSdboxGUID(end), err
}
