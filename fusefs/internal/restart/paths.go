package restart

import (
	"bytes"
	"context"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// RenameCall has the arguments of a rename.
type RenameCall struct {
	From, To string
	Flags    uint32
}

// RenameOf reads the arguments of a thread that waits for the mount in a rename. The paths come
// from the thread's memory.
func RenameOf(ctx context.Context, thread uint32) (_ RenameCall, ok bool) {
	call := SyscallOf(thread)
	for call.Kind == Running && ctx.Err() == nil { // it has been preempted
		call = SyscallOf(thread)
	}
	args, ok := parseRename(call)
	if !ok {
		return RenameCall{}, false
	}
	r := RenameCall{readPath(thread, args.from), readPath(thread, args.to), args.flags}
	return r, r.From != "" && r.To != ""
}

type renameRegisters struct {
	from, to uint64 // addresses
	flags    uint32
}

func parseRename(call Syscall) (none renameRegisters, ok bool) {
	var words [6]uint64 // the call's number and five arguments
	fields := strings.Fields(call.Args)
	if call.Kind != Rename || len(fields) < len(words) {
		return none, false
	}
	for i := range words {
		var err error
		if words[i], err = strconv.ParseUint(fields[i], 0, 64); err != nil {
			return none, false
		}
	}
	switch int(words[0]) {
	case plainRename:
		return renameRegisters{words[1], words[2], 0}, true
	case unix.SYS_RENAMEAT2:
		return renameRegisters{words[2], words[4], uint32(words[5])}, true
	}
	return renameRegisters{words[2], words[4], 0}, true
}

// readPath returns "" if it fails. It touches only the path's own pages, which the kernel has
// just read: a fault in another page might wait for the mount.
func readPath(thread uint32, address uint64) string {
	const block = 512 // divides every page size
	var path []byte
	for len(path) < unix.PathMax {
		part := make([]byte, block-address%block)
		local := unix.Iovec{Base: &part[0]}
		local.SetLen(len(part))
		n, err := unix.ProcessVMReadv(int(thread), []unix.Iovec{local}, []unix.RemoteIovec{{Base: uintptr(address), Len: len(part)}}, 0)
		if err != nil || n != len(part) {
			break
		}
		text, _, ended := bytes.Cut(part, []byte{0})
		if path = append(path, text...); ended {
			return string(path)
		}
		address += uint64(n)
	}
	return ""
}
