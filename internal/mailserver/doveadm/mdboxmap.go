package doveadm

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"os/exec"
	"regexp"
	"strings"
)

// Place is an entry of an mdbox's map index: where the text of a message is stored.
type Place struct {
	File         uint32 // N of m.N
	Offset, Size int64
	Used         bool // otherwise the message was expunged, and waits for a purge
}

// mapEntry matches the raw bytes of the index extensions "map" and "ref".
var mapEntry = regexp.MustCompile(`(?m)^ - ext \d+ map +:.*\(([0-9a-f]{24})\)\n(?:  .*\n)* - ext \d+ ref +:.*\(([0-9a-f]{4})\)$`)

// MdboxMap reads the map index in a storage directory. It opens no folder, so it starts no rebuild.
// A missing or damaged index has no entries.
func (d Runner) MdboxMap(ctx context.Context, storage string) ([]Place, error) {
	var out strings.Builder
	d.user = nil
	err := d.run(ctx, &out, "flow", "dump -t index", storage)
	if exit, failed := errors.AsType[*exec.ExitError](err); failed && exit.Exited() {
		return nil, nil
	}
	return parseMap(out.String()), err
}

func parseMap(dump string) (places []Place) {
	for _, match := range mapEntry.FindAllStringSubmatch(dump, -1) {
		raw, _ := hex.DecodeString(match[1]) // mapEntry has checked it
		field := func(i int) uint32 { return binary.NativeEndian.Uint32(raw[4*i:]) }
		places = append(places, Place{File: field(0), Offset: int64(field(1)), Size: int64(field(2)), Used: match[2] != "0000"})
	}
	return places
}
