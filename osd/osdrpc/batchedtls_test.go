package osdrpc

import (
	"bytes"
	"errors"
	"net"
	"slices"
	"testing"
)

// recordWriter stands for TLS.
type recordWriter struct{ net.Conn }

func (w recordWriter) Write(p []byte) (int, error) {
	for record := range slices.Chunk(p, tlsRecord) {
		if _, err := w.Conn.Write(record); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

type socketLog struct {
	net.Conn
	writes [][]byte
	err    error
}

func (s *socketLog) Write(p []byte) (int, error) {
	s.writes = append(s.writes, bytes.Clone(p))
	return len(p), s.err
}

func TestOneSystemCallForEachWrite(t *testing.T) {
	socket := new(socketLog)
	holder := &recordHolder{Conn: socket}
	conn := batchedConn{recordWriter{holder}, holder}
	for _, size := range []int{1, tlsRecord, tlsRecord + 1, ioBuffer, 2, 2*tlsRecord + 5} {
		data := bytes.Repeat([]byte("1234567"), size)[:size]
		socket.writes = nil
		if n, err := conn.Write(data); n != size || err != nil || len(socket.writes) != 1 || !bytes.Equal(socket.writes[0], data) {
			t.Errorf("%d bytes: wrote %d in %d calls: %v", size, n, len(socket.writes), err)
		}
	}
	socket.err = net.ErrClosed
	if _, err := conn.Write(make([]byte, ioBuffer)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a write to a closed socket returns %v", err)
	}
}
