package chunkio

import "sync"

// bufferPool keeps buffers of any size. Returning a buffer is optional.
type bufferPool struct {
	free sync.Pool // of *[]byte
}

func (p *bufferPool) get(n int) []byte {
	if b, ok := p.free.Get().(*[]byte); ok && cap(*b) >= n {
		return (*b)[:n]
	}
	return make([]byte, n)
}

func (p *bufferPool) put(b []byte) {
	b = b[:0]
	p.free.Put(&b)
}
