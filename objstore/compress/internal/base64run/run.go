// Package base64run splits a block of mail into runs of decoded base64 and the text
// between them, and restores the runs byte for byte.
//
// A run holds only whole groups of four characters from the standard alphabet, in
// lines of one length. Padding and everything irregular stays in the text.
package base64run

import "github.com/segmentio/asm/base64"

// MaxBlock is the size of the largest block.
const MaxBlock = 64 << 10

// Run describes a stretch of base64. It begins and ends with a base64 character.
type Run struct {
	Gap    int  // bytes of text between the previous run and this one
	Groups int  // of four characters, or three decoded bytes
	First  int  // characters before the first line break; positive
	Width  int  // characters in each further line; positive
	CRLF   bool // lines end with CRLF instead of LF
}

// DecodedLen returns the number of bytes that the run encodes.
func (r Run) DecodedLen() int { return 3 * r.Groups }

// Len returns the length of the run in its block, with line breaks.
func (r Run) Len() int {
	chars := 4 * r.Groups
	breaks := (max(chars-r.First, 0) + r.Width - 1) / r.Width
	if r.CRLF {
		breaks *= 2
	}
	return chars + breaks
}

// Restore writes the run's Len bytes to dst, given its DecodedLen bytes.
func (r Run) Restore(dst, decoded []byte) {
	// The SIMD encoder checks no bounds, so these expressions must.
	dst, decoded = dst[:r.Len()], decoded[:r.DecodedLen()]
	from := len(dst) - 4*r.Groups
	base64.StdEncoding.Encode(dst[from:], decoded)
	// Each line moves forward to make space for its break. The last is already in place.
	for to, n := 0, r.First; to < from; n = r.Width {
		if n <= shortLine && to+shortLine <= from && from+shortLine <= len(dst) {
			copyShortLine((*[shortLine]byte)(dst[to:]), (*[shortLine]byte)(dst[from:]))
		} else {
			copy(dst[to:to+n], dst[from:from+n])
		}
		to, from = to+n, from+n
		if r.CRLF {
			dst[to] = '\r'
			to++
		}
		dst[to] = '\n'
		to++
	}
}
