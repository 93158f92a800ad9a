package harness

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

// FreePort reserves a loopback address until the test ends. The reservation is a
// bound socket that does not listen: the kernel assigns its port to no other
// socket, while a server that sets SO_REUSEADDR can listen there, also after a restart.
func FreePort(t *testing.T) string {
	t.Helper()
	return freePort(t)
}

func freePort(t testing.TB) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("reserve a port: %v", err)
		}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(err)
	t.Cleanup(func() { check(unix.Close(fd)) })
	check(unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	check(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	addr, err := unix.Getsockname(fd)
	check(err)
	return fmt.Sprint("127.0.0.1:", addr.(*unix.SockaddrInet4).Port)
}
