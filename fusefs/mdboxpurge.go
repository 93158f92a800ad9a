package fusefs

import (
	"pillarbox/cachefs"
	"pillarbox/internal/core/caller"
	"pillarbox/internal/core/fence"
	"pillarbox/internal/core/maildir"
)

// createFunc chooses how a process creates a file. To free space in mdbox, 'doveadm purge' first copies the
// remaining mail to a new file. That file has the same kind of name as a delivery's, so only the
// program tells them apart.
func createFunc(callers caller.Processes, pid uint32, name string) fence.CreateFunc {
	if maildir.HasRole(name, maildir.NewDboxFile) && callers.IsPurge(pid) {
		return (*cachefs.FS).CreateExempt
	}
	return (*cachefs.FS).Create
}
