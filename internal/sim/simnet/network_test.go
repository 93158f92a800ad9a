package simnet

import (
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// connected runs fn in a bubble, with a connection from node a to node b.
func connected(t *testing.T, fn func(t *testing.T, n *Network, a, b net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		n := New(rand.New(rand.NewPCG(1, 1)), time.Millisecond)
		l := n.Listen("b")
		a, err := n.Dial(t.Context(), "a", "b")
		if err != nil {
			t.Fatal(err)
		}
		b, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		fn(t, n, a, b)
	})
}

func write(t *testing.T, c net.Conn, words ...string) {
	t.Helper()
	for _, w := range words {
		if _, err := io.WriteString(c, w); err != nil {
			t.Fatal(err)
		}
	}
}

// expect reads for an hour, or until the stream ends.
func expect(t *testing.T, c net.Conn, want string, wantErr error) {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c); string(got) != want || !errors.Is(err, wantErr) {
		t.Errorf("read %q, %v; want %q, %v", got, err, want, wantErr)
	}
}

func TestDelayAndLossKeepTheOrder(t *testing.T) {
	connected(t, func(t *testing.T, n *Network, a, b net.Conn) {
		n.Inject(Fault{Delay: time.Second, Loss: 0.5})
		write(t, a, "1", "2", "3", "4", "5", "6")
		expect(t, b, "123456", os.ErrDeadlineExceeded)
	})
}

func TestPartitionHoldsOneDirectionBack(t *testing.T) {
	connected(t, func(t *testing.T, n *Network, a, b net.Conn) {
		heal := n.Inject(Fault{From: "a", To: "b", Block: true})
		write(t, a, "request")
		write(t, b, "push")
		expect(t, a, "push", os.ErrDeadlineExceeded)
		expect(t, b, "", os.ErrDeadlineExceeded)
		if _, err := n.Dial(t.Context(), "a", "b"); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("dial during the partition: %v", err)
		}
		time.AfterFunc(time.Minute, heal)
		expect(t, b, "request", os.ErrDeadlineExceeded)
	})
}

func TestOnlyPowerLossDropsBytesInFlight(t *testing.T) {
	for powerLoss, want := range map[bool]string{false: "response", true: ""} {
		connected(t, func(t *testing.T, n *Network, a, b net.Conn) {
			write(t, b, "response")
			n.Kill("b", powerLoss)
			expect(t, a, want, nil)
			if _, err := n.Dial(t.Context(), "a", "b"); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("dial a killed node: %v", err)
			}
		})
	}
}

func TestResetBreaksBothEnds(t *testing.T) {
	connected(t, func(t *testing.T, n *Network, a, b net.Conn) {
		write(t, a, "request")
		n.Reset("a")
		expect(t, a, "", syscall.ECONNRESET)
		expect(t, b, "", syscall.ECONNRESET)
	})
}
