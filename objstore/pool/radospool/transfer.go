//go:build rados

package radospool

// #include <rados/librados.h>
// #include <stdlib.h>
import "C"

import (
	"context"
	"fmt"
	"time"
	"unsafe"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// stallLimit is how long a transfer may make no progress.
const stallLimit = 30 * time.Second

// transfer reads or writes so many bytes with the asynchronous request that start makes. It returns
// the request's result. Afterwards, librados uses none of its buffers.
func (s *Store) transfer(ctx context.Context, what string, size int, start func(C.rados_ioctx_t, C.rados_completion_t) C.int) (int, error) {
	ctx, cancel := pool.WithStallLimit(ctx, stallLimit)
	defer cancel()
	var io C.rados_ioctx_t
	if err := s.transfers.do(ctx, func(connected C.rados_ioctx_t) error { io = connected; return nil }); err != nil {
		return 0, err
	}
	var request C.rados_completion_t
	if err := failure(what, C.rados_aio_create_completion2(nil, nil, &request)); err != nil {
		return 0, err
	}
	defer C.rados_aio_release(request)
	if err := failure(what, start(io, request)); err != nil {
		return 0, err
	}
	defer s.meter.watch(ctx, size)()
	cancelled := make(chan struct{})
	keep := context.AfterFunc(ctx, func() {
		C.rados_aio_cancel(io, request)
		close(cancelled)
	})
	C.rados_aio_wait_for_complete(request)
	result := C.rados_aio_get_return_value(request)
	if !keep() {
		<-cancelled
		if result < 0 {
			return 0, fmt.Errorf("%s: %w: %w", what, objstore.Unavailable, context.Cause(ctx))
		}
	}
	return int(result), failure(what, result)
}

// write makes an object. With exclusive, it fails with Exist if there is one.
func (s *Store) write(ctx context.Context, name string, data []byte, exclusive bool) error {
	t := newText(name)
	defer t.free()
	op := C.rados_create_write_op()
	defer C.rados_release_write_op(op)
	if exclusive {
		C.rados_write_op_create(op, C.LIBRADOS_CREATE_EXCLUSIVE, nil)
	}
	C.rados_write_op_write_full(op, bytesOf(data), C.size_t(len(data))) // it copies the data
	_, err := s.transfer(ctx, "put "+name, len(data), func(io C.rados_ioctx_t, request C.rados_completion_t) C.int {
		return C.rados_aio_write_op_operate(op, io, request, t.c, nil, 0)
	})
	return err
}

// read reads what an object has of the bytes from off on, and says how many it has.
func (s *Store) read(ctx context.Context, name string, off int64, p []byte) (int, error) {
	t := newText(name)
	defer t.free()
	buffer := C.malloc(C.size_t(len(p) + 1)) // C must not keep an address of Go's beyond a call
	defer C.free(buffer)
	n, err := s.transfer(ctx, "get "+name, len(p), func(io C.rados_ioctx_t, request C.rados_completion_t) C.int {
		return C.rados_aio_read(io, t.c, request, (*C.char)(buffer), C.size_t(len(p)), C.uint64_t(off))
	})
	if err != nil {
		return 0, err
	}
	return copy(p, unsafe.Slice((*byte)(buffer), min(n, len(p)))), nil
}

// osdMap returns the output of 'ceph osd dump'.
func osdMap(io C.rados_ioctx_t) ([]byte, error) {
	command := newText(`{"prefix": "osd dump", "format": "json"}`)
	defer command.free()
	var out, status *C.char
	var outLen, statusLen C.size_t
	ret := C.rados_mon_command(C.rados_ioctx_get_cluster(io), &command.c, 1, nil, 0, &out, &outLen, &status, &statusLen)
	defer C.rados_buffer_free(out)
	defer C.rados_buffer_free(status)
	return C.GoBytes(unsafe.Pointer(out), C.int(outLen)), failure("list the OSDs", ret)
}
