// Package simnet is an in-memory network with injectable faults. Its connections behave
// like TCP: bytes arrive in order, a lost packet delays the stream, and a partition holds
// it back until it heals.
package simnet

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	retransmitAfter = 200 * time.Millisecond
	dialTimeout     = 3 * time.Second
	backlog         = 128
)

// Fault disturbs the traffic in one direction. An empty node name matches every node.
type Fault struct {
	From, To string
	Block    bool
	Delay    time.Duration // the most that is added to a write
	Loss     float64       // the probability of a retransmission, below 1
}

func (f *Fault) matches(from, to string) bool {
	return (f.From == "" || f.From == from) && (f.To == "" || f.To == to)
}

// Network connects named nodes. It is safe for concurrent use.
type Network struct {
	latency time.Duration

	mu        sync.Mutex // also guards the connections
	rng       *rand.Rand
	faults    []*Fault
	listeners map[string]*listener
	dead      map[string]bool
	conns     []*conn // the open ones, oldest first
}

// New returns a network in which a write takes between half and all of latency.
func New(rng *rand.Rand, latency time.Duration) *Network {
	return &Network{latency: latency, rng: rng, listeners: map[string]*listener{}, dead: map[string]bool{}}
}

// Inject applies faults until heal is called.
func (n *Network) Inject(faults ...Fault) (heal func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var added []*Fault
	for _, f := range faults {
		added = append(added, &f)
	}
	n.faults = append(n.faults, added...)
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.faults = slices.DeleteFunc(n.faults, func(f *Fault) bool { return slices.Contains(added, f) })
		for _, c := range n.conns {
			c.wake()
		}
	}
}

// Isolate blocks all traffic of a node until heal is called.
func (n *Network) Isolate(node string) (heal func()) {
	return n.Inject(Fault{From: node, Block: true}, Fault{To: node, Block: true})
}

// Reset breaks the connections of a node and discards the bytes in flight.
func (n *Network) Reset(node string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		if c.local == node || c.peer.local == node {
			c.inbox = []segment{{err: syscall.ECONNRESET}}
			c.wake()
		}
	}
}

// Kill closes a node's listener and connections, and fails its dials until Revive.
// With powerLoss, the bytes that it has written and that have not arrived are lost.
func (n *Network) Kill(node string, powerLoss bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dead[node] = true
	if l := n.listeners[node]; l != nil {
		l.closeLocked()
	}
	for _, c := range slices.Clone(n.conns) {
		if c.local != node {
			continue
		}
		if powerLoss {
			c.peer.inbox = nil
		}
		c.closeLocked()
	}
}

// Revive lets a killed node connect again.
func (n *Network) Revive(node string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.dead, node)
}

// Listen accepts the connections to a node.
func (n *Network) Listen(node string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &listener{net: n, node: node, accepted: make(chan *conn, backlog), closed: make(chan struct{})}
	n.listeners[node] = l
	return l
}

// Dial connects two nodes. It fails with ECONNREFUSED if the second one does not listen.
func (n *Network) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	for wait, end := 2*n.latency, time.Now().Add(dialTimeout); time.Now().Before(end); wait = time.Second {
		select {
		case <-time.After(min(wait, time.Until(end))):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		if c, err := n.connect(from, to); c != nil || err != nil {
			return c, err
		}
	}
	return nil, fmt.Errorf("dial %s: %w", to, os.ErrDeadlineExceeded)
}

// connect returns neither a connection nor an error during a partition.
func (n *Network) connect(from, to string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to]
	switch {
	case n.dead[from]:
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ENETDOWN)
	case n.blocked(from, to) || n.blocked(to, from):
		return nil, nil
	case l == nil || len(l.accepted) == backlog:
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
	}
	near, far := newConn(n, from), newConn(n, to)
	near.peer, far.peer = far, near
	n.conns = append(n.conns, near, far)
	l.accepted <- far
	return near, nil
}

// blocked needs mu.
func (n *Network) blocked(from, to string) bool {
	return slices.ContainsFunc(n.faults, func(f *Fault) bool { return f.Block && f.matches(from, to) })
}

// transit draws the time that a write takes. It needs mu.
func (n *Network) transit(from, to string) time.Duration {
	d := n.latency/2 + time.Duration(n.rng.Int64N(int64(n.latency/2)+1))
	for _, f := range n.faults {
		if !f.matches(from, to) {
			continue
		}
		d += time.Duration(n.rng.Int64N(int64(f.Delay) + 1))
		for backoff := retransmitAfter; backoff < time.Minute && n.rng.Float64() < f.Loss; backoff *= 2 {
			d += backoff
		}
	}
	return d
}

type listener struct {
	net      *Network
	node     string
	accepted chan *conn
	closed   chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	l.closeLocked()
	return nil
}

func (l *listener) closeLocked() {
	if l.net.listeners[l.node] != l {
		return
	}
	delete(l.net.listeners, l.node)
	close(l.closed)
	for {
		select {
		case c := <-l.accepted:
			c.closeLocked()
		default:
			return
		}
	}
}

func (l *listener) Addr() net.Addr { return Addr(l.node) }

// Addr is a node's name as a net.Addr.
type Addr string

// Network implements net.Addr.
func (Addr) Network() string { return "tcp" }

// String returns the address as HOST:PORT.
func (a Addr) String() string { return net.JoinHostPort(string(a), "1") }
