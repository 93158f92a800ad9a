// Package wire has the parts of the FUSE protocol that go-fuse does not export.
package wire

import (
	"slices"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Opcodes, from linux/fuse.h.
const (
	OpLookup      = 1
	OpForget      = 2
	OpGetAttr     = 3
	OpSetAttr     = 4
	OpSymlink     = 6
	OpMknod       = 8
	OpMkdir       = 9
	OpUnlink      = 10
	OpRmdir       = 11
	OpRename      = 12
	OpRead        = 15
	OpWrite       = 16
	OpRelease     = 18
	OpInit        = 26
	OpReadDir     = 28
	OpGetLk       = 31
	OpSetLk       = 32
	OpSetLkWait   = 33
	OpInterrupt   = 36
	OpBatchForget = 42
	OpFallocate   = 43
	OpReadDirPlus = 44
	OpRename2     = 45
	OpLseek       = 46
	OpCopyRange   = 47
	OpCopyRange64 = 53
)

// Stale is the status ESTALE.
const Stale = fuse.Status(unix.ESTALE)

// OutHeaderSize is the size of a response without data.
const OutHeaderSize = 16

// message is a structure of the FUSE protocol.
type message interface {
	fuse.InHeader | fuse.OutHeader | fuse.InitIn | fuse.InitOut | fuse.LkIn | fuse.GetAttrIn
}

// Decode treats missing bytes as zeros, because older kernels send shorter structures.
func Decode[T message](b []byte) *T {
	m := new(T)
	copy(memoryOf(m), b)
	return m
}

// Encode returns a copy of the memory of m.
func Encode[T message](m *T) []byte { return slices.Clone(memoryOf(m)) }

func memoryOf[T message](m *T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(m)), unsafe.Sizeof(*m))
}

// ErrorReply answers a request with an errno, or with success and no data for 0.
func ErrorReply(unique uint64, errno unix.Errno) []byte {
	return Encode(&fuse.OutHeader{Length: OutHeaderSize, Status: -int32(errno), Unique: unique})
}
