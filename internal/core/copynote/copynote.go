// Package copynote records that a move or a restore copies a directory of the store, so that an erasure finds the copy.
//
// A note lies on the copy's holder: the top of its account, or else the nearest directory above accounts that exists.
// So it follows the holder's renames, and outlives the original. It precedes the copy, and is no proof of one.
package copynote

import (
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"slices"
	"strings"

	"pillarbox/objstore"
)

// AttrPrefix begins the attributes with notes. Each copy has its own, so that simultaneous moves do not replace each other's notes.
const AttrPrefix = objstore.LocalAttrPrefix + "copies."

// Note describes a copy.
type Note struct {
	From string // a path that the original has had, from the root of the store
	To   string // the path from the holder; "." for the holder itself
}

// Attr returns the name of the attribute for the notes with a To.
func Attr(to string) string {
	return fmt.Sprintf("%s%08x", AttrPrefix, crc32.ChecksumIEEE([]byte(to)))
}

// Parse takes the value of an attribute, or several values in a row. It skips damaged notes.
func Parse(value []byte) (notes []Note) {
	for pair := range slices.Chunk(strings.Split(string(value), "\x00"), 2) {
		if len(pair) == 2 && path.IsAbs(pair[0]) && fs.ValidPath(strings.ToValidUTF8(pair[1], "_")) {
			notes = append(notes, Note{From: pair[0], To: pair[1]})
		}
	}
	return notes
}

// Add returns a value with further notes.
func Add(value []byte, more ...Note) []byte {
	notes := Parse(value)
	for _, n := range more {
		if !slices.Contains(notes, n) {
			notes = append(notes, n)
		}
	}
	return encode(notes)
}

// Remove returns a value without the notes about a copy.
func Remove(value []byte, to string) []byte {
	return encode(slices.DeleteFunc(Parse(value), func(n Note) bool { return n.To == to }))
}

func encode(notes []Note) (value []byte) {
	for _, n := range notes {
		value = fmt.Appendf(value, "%s\x00%s\x00", n.From, n.To)
	}
	return value
}
