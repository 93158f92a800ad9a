package mailmerge

import "strings"

const maxMagic = 16

// Wrapping names the encryption or compression of a message that a restore may be unable to undo, or is "".
// The higher levels of xz need more than decompress.SmallWindow.
func Wrapping(start string) string {
	switch {
	case strings.HasPrefix(start, "CRYPTED"):
		return "encrypted the message"
	case strings.HasPrefix(start, "Dovecot-LZ4"), strings.HasPrefix(start, "\xfd7zXZ"):
		return "compressed the message with LZ4 or xz"
	}
	return ""
}
