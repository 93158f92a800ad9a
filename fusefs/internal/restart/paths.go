package restart

import (
	"bytes"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// RenamePaths reads the two paths of a rename from the memory of its blocked thread. It fails for
// a rename with flags, whose checks in the kernel depend on the target.
func RenamePaths(thread uint32, call Syscall) (from, to string, ok bool) {
	fromAt, toAt, ok := pathAddresses(call)
	if !ok {
		return "", "", false
	}
	from, to = readPath(thread, fromAt), readPath(thread, toAt)
	return from, to, from != "" && to != ""
}

func pathAddresses(call Syscall) (from, to uint64, ok bool) {
	var words [6]uint64 // the call's number and five arguments
	fields := strings.Fields(call.Args)
	if call.Kind != Rename || len(fields) < len(words) {
		return 0, 0, false
	}
	for i := range words {
		var err error
		if words[i], err = strconv.ParseUint(fields[i], 0, 64); err != nil {
			return 0, 0, false
		}
	}
	switch int(words[0]) {
	case plainRename:
		return words[1], words[2], true
	case unix.SYS_RENAMEAT2:
		return words[2], words[4], uint32(words[5]) == 0
	}
	return words[2], words[4], true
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
