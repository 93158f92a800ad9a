package harness

import (
	"io"
	"net"
	"testing"
)

// Forward makes a loopback address of the test's own process reachable in the namespace.
func (ns *Namespace) Forward(t testing.TB, addr string) {
	t.Helper()
	var listener net.Listener
	if err := ns.within(func() (err error) { listener, err = net.Listen("tcp", addr); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // the peers see any error
		_ = to.Close()
	}
	go func() {
		for inner, err := listener.Accept(); err == nil; inner, err = listener.Accept() {
			outer, err := net.Dial("tcp", addr)
			if err != nil {
				_ = inner.Close()
				continue
			}
			go relay(inner, outer)
			go relay(outer, inner)
		}
	}()
}
