package osdrpc

import (
	"sync"

	"google.golang.org/grpc/mem"
)

// fullFrame is the payload of gRPC's HTTP/2 frames within a large message.
const fullFrame = 16 << 10

// framePool is gRPC's buffer pool, but does not clear the buffers of full frames. gRPC fills them at once.
type framePool struct{}

var fullFrames = sync.Pool{New: func() any { return new(make([]byte, fullFrame)) }}

func (framePool) Get(n int) *[]byte {
	if n != fullFrame {
		return mem.DefaultBufferPool().Get(n)
	}
	b, _ := fullFrames.Get().(*[]byte)
	return b
}

func (framePool) Put(b *[]byte) {
	if len(*b) == fullFrame && cap(*b) == fullFrame {
		fullFrames.Put(b)
	} else {
		mem.DefaultBufferPool().Put(b)
	}
}
