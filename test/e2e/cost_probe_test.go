//go:build guest && beside

package e2e

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// callCounter counts the calls of some functions in all processes of a program. It has a
// perf event with a uprobe for each function.
type callCounter []*os.File

// countCalls counts until the test ends. It needs the guest's single amd64 CPU.
func countCalls(t *testing.T, program string, functions ...string) (c callCounter) {
	text, err := os.ReadFile("/sys/bus/event_source/devices/uprobe/type")
	ok(t, "reading the event type of uprobes", err)
	eventType, err := strconv.Atoi(strings.TrimSpace(string(text)))
	ok(t, "parsing the event type of uprobes", err)
	path := append([]byte(program), 0)
	var pin runtime.Pinner
	pin.Pin(&path[0])
	defer pin.Unpin()
	for i, offset := range probeOffsets(t, program, functions) {
		attr := unix.PerfEventAttr{Type: uint32(eventType), Size: unix.PERF_ATTR_SIZE_VER1, Ext1: uint64(uintptr(unsafe.Pointer(&path[0]))), Ext2: offset}
		fd, err := unix.PerfEventOpen(&attr, -1, 0, -1, unix.PERF_FLAG_FD_CLOEXEC)
		ok(t, "probing "+functions[i], err)
		event := os.NewFile(uintptr(fd), functions[i])
		t.Cleanup(func() { ok(t, "removing a probe", event.Close()) })
		c = append(c, event)
	}
	return c
}

// probeOffsets returns the file offsets at which functions save the frame pointer. The stack
// check before that instruction runs twice if the stack must grow.
func probeOffsets(t *testing.T, program string, functions []string) (offsets []uint64) {
	const saveFramePointer = "\x55\x48\x89\xe5" // push %rbp; mov %rsp,%rbp
	f, err := elf.Open(program)
	ok(t, "opening the program", err)
	defer func() { _ = f.Close() }()
	symbols, err := f.Symbols()
	ok(t, "reading the program's symbols", err)
	for _, name := range functions {
		i := slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == name })
		if i < 0 {
			t.Fatalf("%s has no function %s; probe the one that replaced it", program, name)
		}
		section, prologue := f.Sections[symbols[i].Section], make([]byte, 48)
		start := symbols[i].Value - section.Addr
		_, err := section.ReadAt(prologue, int64(start))
		ok(t, "reading "+name, err)
		at := bytes.Index(prologue, []byte(saveFramePointer))
		if at < 0 {
			t.Fatalf("%s does not save the frame pointer: % x", name, prologue)
		}
		offsets = append(offsets, section.Offset+start+uint64(at))
	}
	return offsets
}

func (c callCounter) read(t *testing.T) (calls float64) {
	for _, event := range c {
		var n uint64
		ok(t, "reading a probe", binary.Read(event, binary.NativeEndian, &n))
		calls += float64(n)
	}
	return calls
}
