//go:build rados

package radospool

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore/pool"
)

// librados reports no progress, and its requests share connections. A transfer therefore advances while
// the kernel's counters show traffic with the OSDs. That of other transfers must not keep a stuck one alive,
// so it counts only until the link could have carried all concurrent transfers several times.

const (
	progressInterval = time.Second
	minTraffic       = 1 << 10 // in one interval; less may be keepalives
	trafficFactor    = 4
	requestBytes     = 4 << 10 // allowed for a request, beside its data
	addressesLast    = time.Minute
)

// inFlight is the size of the transfers of all Stores, which may share one link.
var inFlight atomic.Int64

// addresses is a set of TCP endpoints.
type addresses map[netip.AddrPort]bool

// meter measures the traffic with the OSDs of one cluster.
type meter struct {
	osdMap func() ([]byte, error) // the output of 'ceph osd dump'

	mu      sync.Mutex
	osds    addresses
	listed  time.Time // when osds was read
	sampled time.Time
	sockets map[int]uint64 // the bytes of each descriptor at that time
	total   uint64
}

// watch reports the Progress of a transfer until stop is called.
func (m *meter) watch(ctx context.Context, size int) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	load := inFlight.Add(int64(size + requestBytes))
	go func() {
		var first, last uint64
		started := false
		for range wait.Ticks(ctx, progressInterval) {
			now := m.traffic()
			if !started {
				first, last, started = now, now, true
			}
			load = max(load, inFlight.Load())
			if now-last >= minTraffic && now-first <= uint64(trafficFactor*load) {
				pool.Progress(ctx)
			}
			last = now
		}
	}()
	return func() {
		cancel()
		inFlight.Add(-int64(size + requestBytes))
	}
}

// traffic returns a count of bytes that never decreases.
func (m *meter) traffic() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.sampled) < progressInterval/2 {
		return m.total
	}
	if time.Since(m.listed) > addressesLast {
		m.listed = time.Now()
		go m.listOSDs()
	}
	now := socketTraffic(m.osds)
	for fd, bytes := range now {
		if before, known := m.sockets[fd]; known && bytes > before {
			m.total += bytes - before
		}
	}
	m.sampled, m.sockets = time.Now(), now
	return m.total
}

// listOSDs keeps the earlier addresses while the monitors do not respond.
func (m *meter) listOSDs() {
	text, err := m.osdMap()
	if err != nil {
		return
	}
	if osds, err := parseOSDs(text); err == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.osds = osds
	}
}

func parseOSDs(text []byte) (addresses, error) {
	var dump struct {
		OSDs []struct {
			Public struct {
				Addrs []struct{ Addr string } `json:"addrvec"`
			} `json:"public_addrs"`
		}
	}
	if err := json.Unmarshal(text, &dump); err != nil {
		return nil, fmt.Errorf("read Ceph's map of OSDs: %w", err)
	}
	all := addresses{}
	for _, osd := range dump.OSDs {
		for _, a := range osd.Public.Addrs {
			if addr, err := netip.ParseAddrPort(a.Addr); err == nil { // an OSD that has never started has none
				all[addr] = true
			}
		}
	}
	return all, nil
}

// socketTraffic returns the bytes that each of this process's connections to peers has delivered and received.
func socketTraffic(peers addresses) map[int]uint64 {
	sockets := map[int]uint64{}
	files, _ := os.ReadDir("/proc/self/fd") // without it, a transfer has only stallLimit
	for _, file := range files {
		fd, err := strconv.Atoi(file.Name())
		if err != nil || !peers[peerOf(fd)] {
			continue
		}
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			sockets[fd] = info.Bytes_acked + info.Bytes_received
		}
	}
	return sockets
}

// peerOf returns the zero value for a descriptor that is no connected IP socket.
func peerOf(fd int) netip.AddrPort {
	peer, _ := unix.Getpeername(fd)
	switch p := peer.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(p.Addr), uint16(p.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(p.Addr).Unmap(), uint16(p.Port))
	}
	return netip.AddrPort{}
}
