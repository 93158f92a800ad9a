package maildir

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/utf7"
)

// EncodeName converts a folder's name from UTF-8 to modified UTF-7.
func EncodeName(name string) string {
	encoded, _ := utf7.Encoding.NewEncoder().String(name) // the encoder accepts any bytes
	return encoded
}

// DecodeName reverses EncodeName, and reports whether the name is modified UTF-7.
func DecodeName(name string) (string, bool) {
	decoded, err := utf7.Encoding.NewDecoder().String(name)
	return decoded, err == nil
}

// Keywords holds the names of a folder's keyword letters a to z.
type Keywords [26]string

// ParseKeywords reads lines of an index and a name. Like Dovecot, it skips other lines.
func ParseKeywords(text string) (k Keywords) {
	for line := range strings.Lines(text) {
		number, name, _ := strings.Cut(strings.TrimRight(line, "\r\n"), " ")
		if i, err := strconv.Atoi(number); err == nil && i >= 0 && i < len(k) {
			k[i] = name
		}
	}
	return k
}

// String returns the contents of KeywordsFile.
func (k *Keywords) String() string {
	var text strings.Builder
	for i, name := range k {
		if name != "" {
			fmt.Fprintf(&text, "%d %s\n", i, name)
		}
	}
	return text.String()
}

// IsFull reports whether every letter has a name. The folder may then have further keywords, which only Dovecot's index holds.
func (k *Keywords) IsFull() bool { return !slices.Contains(k[:], "") }

// Add returns the index of a keyword, which it adds if necessary, preferably at the
// given index. It returns -1 if all letters are taken.
func (k *Keywords) Add(name string, preferred int) int {
	i := slices.IndexFunc(k[:], func(have string) bool { return strings.EqualFold(have, name) })
	if i >= 0 {
		return i
	}
	if i = preferred; k[i] != "" {
		i = slices.Index(k[:], "")
	}
	if i >= 0 {
		k[i] = name
	}
	return i
}
