package dboxfile

import (
	"path/filepath"
	"slices"
	"strings"
)

// keyAttachments has four words for each attachment: its offset, its size, its encoding and its path.
const keyAttachments = "X"

// Attachments returns the paths of the parts that Dovecot has stored apart, relative to their directory.
// In sdbox, a file's name continues with the folder's GUID and the message's UID.
func (r Record) Attachments() (paths []string) {
	for words := range slices.Chunk(strings.Fields(r.value(keyAttachments)), 4) {
		if len(words) == 4 && filepath.IsLocal(words[3]) {
			paths = append(paths, words[3])
		}
	}
	return paths
}
