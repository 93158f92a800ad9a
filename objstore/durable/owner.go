package durable

import (
	"os"
	"syscall"
)

// KeepOwner gives f the owner of the file that it will replace, if this process is
// root and that file exists. An unprivileged daemon can then still read a file that root updated.
func KeepOwner(f *os.File, replaced string) error {
	var st syscall.Stat_t
	if os.Geteuid() != 0 || syscall.Lstat(replaced, &st) != nil || st.Uid == 0 {
		return nil
	}
	return f.Chown(int(st.Uid), int(st.Gid))
}
