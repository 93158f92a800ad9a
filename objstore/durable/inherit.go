package durable

import (
	"os"
	"path/filepath"
	"syscall"
)

// InheritOwner gives a file the owner of its directory, if this process is root. An
// unprivileged daemon can then read a file that root created in its directory.
func InheritOwner(name string) error {
	var st syscall.Stat_t
	if os.Geteuid() != 0 || syscall.Stat(filepath.Dir(name), &st) != nil || st.Uid == 0 {
		return nil
	}
	return os.Lchown(name, int(st.Uid), int(st.Gid))
}
