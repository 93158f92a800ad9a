package decompress

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

// compressed returns text in each Format that Go can write. The xz and zstd streams demand the window.
func compressed(t testing.TB, text string, window int) map[Format][]byte {
	writers := map[Format]func(io.Writer) (io.WriteCloser, error){
		"gzip": func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil },
		"xz":   func(w io.Writer) (io.WriteCloser, error) { return xz.WriterConfig{DictCap: window}.NewWriter(w) },
		"zstd": func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w, zstd.WithWindowSize(window)) },
	}
	files := map[Format][]byte{None: []byte(text)}
	for format, open := range writers {
		var file bytes.Buffer
		w, err := open(&file)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.WriteString(w, text)
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		files[format] = file.Bytes()
	}
	return files
}

func read(file []byte, window Window) (string, Format, error) {
	r, format, err := Reader(bytes.NewReader(file), window)
	if err != nil {
		return "", format, err
	}
	text, err := io.ReadAll(io.LimitReader(r, 1<<20))
	return string(text), format, err
}

func TestFormats(t *testing.T) {
	const text = "Subject: a\n\nb\n"
	files := compressed(t, text, 1<<16)
	files["bzip2"] = []byte("\x42\x5a\x68\x39\x31\x41\x59\x26\x53\x59\x1b\x0d\xbc\xf3\x00\x00\x02\xdb\x80\x00\x10\x40\x00\x00\x10\x08\x00\x3a\x10\x06\x00\x20\x00\x22\x01\xa1\x90\x80\x69\xa6\x8b\x13\x66\x44\x22\xb5\x2f\x17\x72\x45\x38\x50\x90\x1b\x0d\xbc\xf3")
	for want, file := range files {
		if got, format, err := read(file, SmallWindow); got != text || format != want || err != nil {
			t.Errorf("%q is read as %q: %q, %v", want, format, got, err)
		}
		if got, err := Message(file); string(got) != text || err != nil {
			t.Errorf("a message in %q: %q, %v", want, got, err)
		}
		if _, err := Message(file[:len(file)-3]); err == nil && want != None {
			t.Errorf("a truncated file in %q is accepted", want)
		}
	}
}

func TestWindowLimitsMemoryAndNotLength(t *testing.T) {
	const window = 1 << 16
	text := strings.Repeat("a line of mail\n", 20_000)
	files := compressed(t, text, window)
	for _, format := range []Format{"xz", "zstd"} {
		if got, _, err := read(files[format], window); got != text || err != nil {
			t.Errorf("%s within the window: %d bytes, %v", format, len(got), err)
		}
		if _, _, err := read(files[format], window/2); err == nil {
			t.Errorf("%s exceeds the window without an error", format)
		}
	}
}

func FuzzReader(f *testing.F) {
	for _, file := range compressed(f, "Subject: a\n\n", 1<<16) {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		if text, format, err := read(file, SmallWindow); format == None && (err != nil || !bytes.HasPrefix(file, []byte(text))) {
			t.Errorf("a plain file is read as %q, %v", text, err)
		}
	})
}
