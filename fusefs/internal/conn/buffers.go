package conn

import (
	"errors"
	"reflect"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// prefaultBuffers makes a server touch each page of a new request buffer. It must precede Serve.
//
// A thread that has been killed can still take a request from the kernel's queue, but it cannot
// handle a page fault. The kernel then ends the request with EIO instead of keeping it for the next
// worker, and Postfix bounces the message. go-fuse has no option for its buffers.
func prefaultBuffers(s *fuse.Server) error {
	field := reflect.ValueOf(s)
	for _, name := range []string{"fuseFD", "readPool"} {
		if field = field.Elem().FieldByName(name); field.Kind() != reflect.Pointer {
			return errors.New("this version of go-fuse has no known pool of request buffers")
		}
	}
	pool := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(**sync.Pool)
	allocate := (*pool).New
	*pool = &sync.Pool{New: func() any {
		buffer := allocate()
		clear(buffer.([]byte))
		return buffer
	}}
	return nil
}
