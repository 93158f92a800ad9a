package dboxfile

import "io"

const blockSize = 128 << 10

// Scanner keeps the last block that was read from one of several files. It spares a scan a request for each
// message, while no file stays open or in memory. It and its records serve one goroutine.
type Scanner struct {
	of     *blockReader
	offset int64
	data   []byte
}

// Scan is the function Scan for a file that is read in blocks. Load returns up to length bytes, and none at the end.
func (s *Scanner) Scan(size int64, load func(offset int64, length int) ([]byte, error)) (Contents, error) {
	return Scan(&blockReader{s, load}, size)
}

// blockReader implements io.ReaderAt.
type blockReader struct {
	last *Scanner
	load func(offset int64, length int) ([]byte, error)
}

func (r *blockReader) ReadAt(p []byte, offset int64) (n int, _ error) {
	for b := r.last; n < len(p); {
		at := offset + int64(n)
		if b.of != r || at < b.offset || at >= b.offset+int64(len(b.data)) {
			data, err := r.load(at, blockSize)
			if err != nil {
				return n, err
			} else if len(data) == 0 {
				return n, io.EOF
			}
			*b = Scanner{r, at, data}
		}
		n += copy(p[n:], b.data[at-b.offset:])
	}
	return n, nil
}
