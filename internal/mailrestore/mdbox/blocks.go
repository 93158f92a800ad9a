package mdbox

import "io"

const blockSize = 128 << 10

// block is the last part that was read from one of several files. It spares a scan a request for each
// message, while no file stays open or in memory.
type block struct {
	of     *blockReader
	offset int64
	data   []byte
}

// blockReader implements io.ReaderAt.
type blockReader struct {
	last *block
	load func(offset int64) ([]byte, error) // up to blockSize bytes, and none at the end
}

func (r *blockReader) ReadAt(p []byte, offset int64) (n int, _ error) {
	for b := r.last; n < len(p); {
		at := offset + int64(n)
		if b.of != r || at < b.offset || at >= b.offset+int64(len(b.data)) {
			data, err := r.load(at)
			if err != nil {
				return n, err
			} else if len(data) == 0 {
				return n, io.EOF
			}
			*b = block{r, at, data}
		}
		n += copy(p[n:], b.data[at-b.offset:])
	}
	return n, nil
}
