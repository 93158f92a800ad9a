package osdrpc

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
)

// tlsRecord is the most plaintext in one TLS record.
const tlsRecord = 16 << 10

// batchedTLS sends the records of one write with one system call. Package tls makes one for each record.
type batchedTLS struct {
	credentials.TransportCredentials
}

func (c batchedTLS) Clone() credentials.TransportCredentials {
	return batchedTLS{c.TransportCredentials.Clone()}
}

func (c batchedTLS) ClientHandshake(ctx context.Context, name string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	socket := &recordHolder{Conn: raw}
	return socket.below(c.TransportCredentials.ClientHandshake(ctx, name, socket))
}

func (c batchedTLS) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	socket := &recordHolder{Conn: raw}
	return socket.below(c.TransportCredentials.ServerHandshake(socket))
}

// recordHolder is the connection below TLS, which serializes the writes.
type recordHolder struct {
	net.Conn
	more atomic.Bool // another record follows
	held *[]byte
}

var heldRecords = sync.Pool{New: func() any { return new(make([]byte, 0, ioBuffer+tlsRecord)) }}

func (h *recordHolder) below(conn net.Conn, info credentials.AuthInfo, err error) (net.Conn, credentials.AuthInfo, error) {
	if err != nil {
		return nil, nil, err
	}
	return batchedConn{conn, h}, info, nil
}

func (h *recordHolder) Write(record []byte) (int, error) {
	more := h.more.Load()
	if h.held == nil {
		if !more {
			return h.Conn.Write(record)
		}
		h.held, _ = heldRecords.Get().(*[]byte)
	}
	if *h.held = append(*h.held, record...); more {
		return len(record), nil
	}
	_, err := h.Conn.Write(*h.held)
	*h.held = (*h.held)[:0]
	heldRecords.Put(h.held)
	if h.held = nil; err != nil {
		return 0, err
	}
	return len(record), nil
}

// batchedConn is the connection above TLS. Only one goroutine writes.
type batchedConn struct {
	net.Conn
	socket *recordHolder
}

// Write blocks only within TLS, so deadlines and Close work as usual.
func (c batchedConn) Write(p []byte) (int, error) {
	if len(p) <= tlsRecord {
		return c.Conn.Write(p)
	}
	last := (len(p) - 1) / tlsRecord * tlsRecord
	c.socket.more.Store(true)
	_, err := c.Conn.Write(p[:last])
	if c.socket.more.Store(false); err == nil {
		_, err = c.Conn.Write(p[last:])
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}
