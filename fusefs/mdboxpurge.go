package fusefs

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// createFor creates a file for a process. To free space in mdbox, 'doveadm purge' first copies the
// remaining mail to a new file. That file has the same kind of name as a delivery's, so only the
// program tells them apart.
func createFor(ctx context.Context, fs *cachefs.FS, pid uint32, c objstore.Create) (objstore.Attr, *cachefs.Handle, error) {
	if quota.IsNewDboxFile(c.Name) && isPurge(pid) {
		return fs.CreateExempt(ctx, c)
	}
	return fs.Create(ctx, c)
}

func isPurge(pid uint32) bool {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // missing in another PID namespace
	words := strings.Split(string(line), "\x00")
	return filepath.Base(words[0]) == "doveadm" && slices.Contains(words, "purge")
}
