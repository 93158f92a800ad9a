package doveadm

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
)

// Map is the index of an mdbox's storage. It numbers the stored messages from 1.
type Map struct {
	Validity, Next uint32 // a new Validity starts the numbers again
	Places         []Place
}

// Place says where the text of a message is stored.
type Place struct {
	Number       uint32
	File         uint32 // N of m.N
	Offset, Size int64
	Used         bool // otherwise the message was expunged, and waits for a purge
}

var (
	mapHeader = regexp.MustCompile(`(?m)^uid validity \.+ = (\d+).*\nnext uid \.+ = (\d+)$`)
	// mapEntry matches the raw bytes of the index extensions "map" and "ref".
	mapEntry = regexp.MustCompile(`(?m)^RECORD: seq=\d+, uid=(\d+),.*\n(?: .*\n)*? - ext \d+ map +:.*\(([0-9a-f]{24})\)\n(?: .*\n)*? - ext \d+ ref +:.*\(([0-9a-f]{4})\)$`)
)

// MdboxMap reads the map in a storage directory. It opens no folder, so it starts no rebuild.
// A missing or damaged map is empty.
func (d Runner) MdboxMap(ctx context.Context, storage string) (Map, error) {
	var out strings.Builder
	d.user = nil
	err := d.run(ctx, &out, "flow", "dump -t index", storage)
	if exit, failed := errors.AsType[*exec.ExitError](err); failed && exit.Exited() {
		return Map{}, nil
	}
	return parseMap(out.String()), err
}

func parseMap(dump string) (m Map) {
	number := func(digits string) uint32 {
		n, _ := strconv.ParseUint(digits, 10, 32) // Dovecot prints 32 bits
		return uint32(n)
	}
	if match := mapHeader.FindStringSubmatch(dump); match != nil {
		m.Validity, m.Next = number(match[1]), number(match[2])
	}
	for _, match := range mapEntry.FindAllStringSubmatch(dump, -1) {
		raw, _ := hex.DecodeString(match[2]) // mapEntry has checked it
		field := func(i int) uint32 { return binary.NativeEndian.Uint32(raw[4*i:]) }
		m.Places = append(m.Places, Place{Number: number(match[1]), File: field(0), Offset: int64(field(1)), Size: int64(field(2)), Used: match[3] != "0000"})
	}
	return m
}

// GoneSince counts the messages that were stored after an earlier state, and that a purge or a rebuild has removed.
func (m Map) GoneSince(earlier Map) int {
	if m.Validity != earlier.Validity {
		earlier.Next = 1
	}
	gone := int(m.Next) - int(earlier.Next)
	for _, p := range m.Places {
		if p.Number >= earlier.Next {
			gone--
		}
	}
	return max(gone, 0)
}
