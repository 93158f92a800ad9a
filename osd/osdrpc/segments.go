package osdrpc

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// segmentCounts are the kernel's counters of a TCP connection. They wrap around.
type segmentCounts struct{ sent, lost uint32 }

// countSegments returns the data segments that were sent and lost since the last call, or zeros
// if the link has no open TCP connection.
func (l *link) countSegments() (sent, lost int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	conn, ok := l.raw.(syscall.Conn)
	if !ok {
		return 0, 0
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, 0
	}
	var info *unix.TCPInfo
	if raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }) != nil || err != nil {
		return 0, 0
	}
	// A retransmission that the peer reports as a duplicate was caused by delay, not by loss.
	before := l.counted
	l.counted = segmentCounts{info.Data_segs_out, info.Total_retrans - info.Dsack_dups}
	return int(l.counted.sent - before.sent), int(int32(l.counted.lost - before.lost))
}
