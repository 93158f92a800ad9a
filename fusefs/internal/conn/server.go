package conn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/wire"
)

// Options configure the servers of a connection.
type Options struct {
	FUSE fuse.MountOptions
	Log  *slog.Logger
}

// go-fuse can neither join a connection after INIT nor stop serving a live one. A server
// does both by changing what go-fuse's descriptor refers to:
//
//	a socket   to replay INIT, and requests that an earlier server read but did not answer
//	the device to serve
//	a file     to stop: it is write-only, so each reader exits after its last reply
//
// Replies that go to the socket or the file are forwarded to the device.
type server struct {
	*fuse.Server
	fd        int      // owned by go-fuse
	peer      *os.File // the other end of the socket
	initReply []byte
	quiet     atomic.Bool // go-fuse's errors are expected
}

// serverFD is the lowest descriptor for go-fuse. It closes the descriptor at an unmount, which
// can race with a redirect. A high number is not given to another file in that moment.
const serverFD = 1 << 14

func newServer(fs fuse.RawFileSystem, init []byte, o Options) (_ *server, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("start the FUSE server: %w", err)
	}
	s := &server{fd: pair[0], peer: os.NewFile(uintptr(pair[1]), "FUSE replay socket")}
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) == nil {
		if high, err := unix.FcntlInt(uintptr(s.fd), unix.F_DUPFD_CLOEXEC, int(min(serverFD, limit.Cur*3/4))); err == nil {
			_, s.fd = unix.Close(s.fd), high
		}
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("start the FUSE server: %w", err), s.peer.Close())
		}
	}()
	if _, err := s.peer.Write(init); err != nil {
		return nil, errors.Join(err, unix.Close(s.fd))
	}
	options := o.FUSE
	options.Logger = log.New(serverLog{s, o.Log}, "", 0)
	if s.Server, err = fuse.NewServer(fs, "/dev/fd/"+strconv.Itoa(s.fd), &options); err != nil {
		return nil, err
	}
	if err := prefaultBuffers(s.Server); err != nil {
		return nil, err
	}
	reply := make([]byte, unix.Getpagesize())
	n, err := s.peer.Read(reply)
	if s.initReply = reply[:n]; err == nil && n <= wire.OutHeaderSize {
		err = errors.New("the kernel's FUSE version is not supported")
	}
	return s, err
}

// serverLog receives go-fuse's messages.
type serverLog struct {
	server *server
	log    *slog.Logger
}

func (l serverLog) Write(line []byte) (int, error) {
	if text := strings.TrimSpace(string(line)); !l.server.quiet.Load() || !strings.HasPrefix(text, "Failed to read") {
		l.log.Warn(text)
	}
	return len(line), nil
}

// redirect makes go-fuse use another file. Readers that are blocked continue to wait on
// the old one until interruptReaders.
func (s *server) redirect(to *os.File) error {
	conn, err := to.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = conn.Control(func(fd uintptr) { failed = unix.Dup3(int(fd), s.fd, unix.O_CLOEXEC) })
	return errors.Join(err, failed)
}

// discard closes a server that has not served.
func (s *server) discard() {
	s.quiet.Store(true)
	_ = s.peer.Close()
	if null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0); err == nil {
		if s.redirect(null) == nil {
			s.Serve() // fails to read, and closes the descriptor
		}
		_ = null.Close()
	}
}

// replay feeds requests to a serving server, and then connects it to the device.
func (s *server) replay(requests [][]byte, device *os.File) error {
	forwarded := make(chan struct{})
	go func() {
		defer close(forwarded)
		defer func() { _ = s.peer.Close() }()
		for reply := make([]byte, unix.Getpagesize()); ; {
			n, err := s.peer.Read(reply)
			if err != nil {
				return // go-fuse has left the socket
			}
			_, _ = device.Write(reply[:n]) // fails if the request was answered or aborted
		}
	}()
	for _, request := range requests {
		if _, err := s.peer.Write(request); err != nil {
			return fmt.Errorf("replay a FUSE request: %w", err)
		}
	}
	for unread := 1; unread > 0; {
		var err error
		if unread, err = unix.IoctlGetInt(s.fd, unix.SIOCINQ); err != nil {
			return fmt.Errorf("replay FUSE requests: %w", err)
		}
		if unread > 0 {
			time.Sleep(time.Millisecond)
		}
	}
	if err := s.redirect(device); err != nil {
		return fmt.Errorf("connect to the FUSE device: %w", err)
	}
	for {
		interruptReaders()
		select {
		case <-forwarded:
			return nil
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// interruptReaders restarts the blocked system calls of all threads. Go ignores SIGURG.
func interruptReaders() {
	threads, _ := os.ReadDir("/proc/self/task") // callers repeat until the readers have moved
	for _, thread := range threads {
		if tid, err := strconv.Atoi(thread.Name()); err == nil {
			_ = unix.Tgkill(os.Getpid(), tid, unix.SIGURG) // the thread may have exited
		}
	}
}

// spool collects the last replies of a server that is stopping.
type spool struct {
	file *os.File
	next int64
}

// stopReading makes the server exit when it has answered the requests that it has read.
func (s *server) stopReading() (*spool, error) {
	fd, err := unix.MemfdCreate("pillarbox-replies", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("stop the FUSE server: %w", err)
	}
	file := os.NewFile(uintptr(fd), "FUSE replies")
	sink, err := os.OpenFile("/proc/self/fd/"+strconv.Itoa(fd), os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		s.quiet.Store(true)
		err = s.redirect(sink)
		_ = sink.Close()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("stop the FUSE server: %w", err), file.Close())
	}
	return &spool{file: file}, nil
}

// forward passes each reply to send until served ends.
func (p *spool) forward(served context.Context, send func(unique uint64, reply []byte)) {
	defer func() { _ = p.file.Close() }()
	for round := 0; ; round++ {
		if round%16 == 0 {
			interruptReaders()
		}
		last := served.Err() != nil
		for {
			unique, reply, err := p.read()
			if err != nil {
				break // the next reply is not complete
			}
			send(unique, reply)
		}
		if last {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func (p *spool) read() (unique uint64, reply []byte, err error) {
	reply = make([]byte, wire.OutHeaderSize)
	if _, err := p.file.ReadAt(reply, p.next); err != nil {
		return 0, nil, err
	}
	header := wire.Decode[fuse.OutHeader](reply)
	if header.Length < wire.OutHeaderSize {
		return 0, nil, io.ErrUnexpectedEOF
	}
	reply = make([]byte, header.Length)
	if _, err := p.file.ReadAt(reply, p.next); err != nil {
		return 0, nil, err
	}
	p.next += int64(header.Length)
	return header.Unique, reply, nil
}
