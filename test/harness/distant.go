package harness

import (
	"bytes"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// DelayLine delays and drops the packets of one host. It needs no netem, which many kernels lack.
type DelayLine struct {
	oneWay, lostPerMillion atomic.Int64
	held                   sync.RWMutex
}

// Hold keeps back all packets, including those under way, until release is called.
func (l *DelayLine) Hold() (release func()) {
	l.held.Lock()
	return l.held.Unlock
}

// SetLoss sets the percentage of packets that the line drops in each direction.
func (l *DelayLine) SetLoss(percent float64) { l.lostPerMillion.Store(int64(percent * 1e4)) }

// SetRoundTrip sets the time that the line adds to a request and its response.
func (l *DelayLine) SetRoundTrip(d time.Duration) { l.oneWay.Store(int64(d / 2)) }

// AddDistantHost creates a host behind a delay line, which starts without a delay.
func (n *Network) AddDistantHost(name string) *DelayLine {
	n.t.Helper()
	l := &DelayLine{}
	n.addHost(name, func(h *Host, port string) {
		near, far := n.fabric.openTap(port), h.openTap("eth0")
		var relays sync.WaitGroup
		relays.Go(func() { l.relay(near, far) })
		relays.Go(func() { l.relay(far, near) })
		n.t.Cleanup(func() { _, _ = near.Close(), far.Close(); relays.Wait() })
	})
	return l
}

func (ns *Namespace) openTap(name string) (tap *os.File) {
	ns.t.Helper()
	err := ns.within(func() error {
		req, err := unix.NewIfreq(name)
		if err != nil {
			return err
		}
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
		tap = os.NewFile(uintptr(fd), name) // only an attached device can be polled
		return err
	})
	if err != nil {
		ns.t.Fatalf("create the TAP device %s: %v", name, err)
	}
	return tap
}

// relay copies frames until from is closed.
func (l *DelayLine) relay(from, to *os.File) {
	type frame struct {
		data []byte
		due  time.Time
	}
	line := make(chan frame, 1<<14)
	go func() {
		defer close(line)
		for buf := make([]byte, 1<<16); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			if rand.Int64N(1e6) < l.lostPerMillion.Load() {
				continue
			}
			line <- frame{bytes.Clone(buf[:n]), time.Now().Add(time.Duration(l.oneWay.Load()))}
		}
	}()
	for f := range line {
		time.Sleep(time.Until(f.due))
		l.held.RLock()
		_, _ = to.Write(f.data) // a lost frame, while the interface is down
		l.held.RUnlock()
	}
}
