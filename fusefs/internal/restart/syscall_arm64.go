package restart

import "golang.org/x/sys/unix"

var olderRenames, olderRestartables = []int{unix.SYS_RENAMEAT}, []int{}
