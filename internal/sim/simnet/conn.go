package simnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"pillarbox/internal/core/wait"
)

// segment is one write on its way, or the end of the stream.
type segment struct {
	arrives time.Time
	data    []byte
	err     error
}

// conn is one end of a connection. Writes never block, because gRPC has its own flow control.
type conn struct {
	net     *Network
	local   string
	peer    *conn
	changed chan struct{}

	inbox    []segment
	deadline time.Time // of reads
	closed   bool
}

func newConn(n *Network, local string) *conn {
	return &conn{net: n, local: local, changed: make(chan struct{}, 1)}
}

func (c *conn) wake() {
	wait.Kick(c.changed)
}

func (c *conn) Read(p []byte) (int, error) {
	for {
		n, retry, err := c.receive(p)
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		if retry.IsZero() {
			<-c.changed
			continue
		}
		timer := time.NewTimer(time.Until(retry))
		select {
		case <-c.changed:
			timer.Stop()
		case <-timer.C:
		}
	}
}

// receive takes the bytes that have arrived. Without any, it returns when to look again, or zero.
func (c *conn) receive(p []byte) (n int, retry time.Time, err error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	now := time.Now()
	switch {
	case c.closed:
		return 0, retry, net.ErrClosed
	case !c.deadline.IsZero() && !now.Before(c.deadline):
		return 0, retry, os.ErrDeadlineExceeded
	case len(c.inbox) == 0 || c.net.blocked(c.peer.local, c.local):
		return 0, c.deadline, nil
	}
	s := &c.inbox[0]
	if s.arrives.After(now) {
		if !c.deadline.IsZero() && c.deadline.Before(s.arrives) {
			return 0, c.deadline, nil
		}
		return 0, s.arrives, nil
	}
	if s.err != nil {
		return 0, retry, s.err
	}
	n = copy(p, s.data)
	if s.data = s.data[n:]; len(s.data) == 0 {
		c.inbox = slices.Delete(c.inbox, 0, 1)
	}
	return n, retry, nil
}

func (c *conn) Write(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	if len(p) > 0 {
		c.send(segment{data: bytes.Clone(p)})
	}
	return len(p), nil
}

// send needs the network's mutex.
func (c *conn) send(s segment) {
	if c.peer.closed {
		return
	}
	s.arrives = time.Now().Add(c.net.transit(c.local, c.peer.local))
	if c.peer.inbox = append(c.peer.inbox, s); len(c.peer.inbox) == 1 {
		c.peer.wake()
	}
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.closeLocked()
	return nil
}

func (c *conn) closeLocked() {
	if c.closed {
		return
	}
	c.send(segment{err: io.EOF})
	c.closed, c.inbox = true, nil
	c.wake()
	c.net.conns = slices.DeleteFunc(c.net.conns, func(other *conn) bool { return other == c })
}

func (c *conn) LocalAddr() net.Addr  { return Addr(c.local) }
func (c *conn) RemoteAddr() net.Addr { return Addr(c.peer.local) }

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

func (c *conn) SetReadDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.deadline = t
	c.wake()
	return nil
}
