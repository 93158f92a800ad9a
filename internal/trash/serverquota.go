package trash

import (
	"os"
	"path/filepath"
	"strings"

	"pillarbox/internal/mountpoint"
)

const (
	quotaFile = "maildirsize"
	// recountSize is the size of quotaFile above which a Maildir++ server counts the mail again.
	recountSize = 5120
)

// requestRecount makes a mail server recount the Maildir that holds a folder. Servers differ in
// which folders they count, and removing the file would lose Courier's limits.
func (m *Mount) requestRecount(folder string) error {
	for ; folder != m.top.Name() && mountpoint.Within(folder, m.top.Name()); folder = filepath.Dir(folder) {
		if st, err := os.Lstat(filepath.Join(folder, quotaFile)); err != nil || !st.Mode().IsRegular() {
			continue
		}
		return m.inDir(folder, func(dir *os.File) error {
			return appendTo(dir, quotaFile, recountSize+1, func(old string) string {
				const nothing = "0 0\n"
				if !strings.HasSuffix(old, "\n") {
					return ""
				}
				return strings.Repeat(nothing, (recountSize-len(old)+len(nothing))/len(nothing))
			})
		})
	}
	return nil
}
