package monrpc

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"

	"pillarbox/mon"
	"pillarbox/mon/monrpc/monv1"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

const (
	allClocksUpTo  = 64 // OSDs
	readClockEvery = 3 * time.Second
	// clockRetry is the first and the longest pause before a member connects again.
	clockRetry, maxClockRetry = time.Second, 15 * time.Second
)

// clockServer reads the clocks of a monitor's members.
type clockServer struct {
	monv1.UnimplementedClockServer
	mon *mon.Monitor
}

// Share implements monv1.ClockServer.
func (s clockServer) Share(stream grpc.BidiStreamingServer[monv1.ClockReading, monv1.ClockQuery]) error {
	ctx := stream.Context()
	hello, err := stream.Recv()
	if err != nil {
		return err
	}
	owner, err := s.clockOwner(ctx, hello.GetHost())
	if err != nil {
		return err
	}
	clock := s.mon.TrackClock(owner)
	defer clock.Close()
	for ctx.Err() == nil {
		asked := time.Now()
		if err := stream.Send(&monv1.ClockQuery{}); err != nil {
			return err
		}
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		clock.Record(asked, time.UnixMilli(r.GetUnixMillis()))
		pause(ctx, readClockEvery)
	}
	return nil
}

// clockOwner describes the caller. An OSD's host is the one in the map.
func (s clockServer) clockOwner(ctx context.Context, host string) (mon.ClockOwner, error) {
	id, _ := ctx.Value(callerKey{}).(pki.Identity)
	quoted := strconv.QuoteToGraphic(clip(host)) // health prints it
	owner := mon.ClockOwner{Name: id.Name, Host: quoted[1 : len(quoted)-1], Daemon: id.Role == pki.Mon || id.Role == pki.OSD}
	if id.Role != pki.OSD {
		return owner, nil
	}
	n, err := callerOSD(ctx)
	if err != nil {
		return owner, err
	}
	shared, err := s.mon.SharedMap(ctx)
	if err != nil {
		return owner, err
	}
	o := shared.Map.OSD(n)
	if o == nil {
		return owner, fmt.Errorf("%s is not in the map: %w", id.Name, objstore.NotFound)
	}
	owner.Host = o.Host
	return owner, nil
}

// clockSharer lets every monitor of the map read this process's clock.
type clockSharer struct {
	client  *Client
	stop    map[string]context.CancelFunc // by address
	running sync.WaitGroup
}

// setMap connects to new monitors until ctx ends, and disconnects from removed ones.
func (s *clockSharer) setMap(ctx context.Context, m *objstore.Map) {
	mons := m.Mons
	if id := s.client.osd.Load(); id != nil && !sharesClock(m, *id) {
		mons = nil
	}
	for addr, stop := range s.stop {
		if !slices.ContainsFunc(mons, func(info objstore.MonInfo) bool { return info.Addr == addr }) {
			stop()
			delete(s.stop, addr)
		}
	}
	for _, info := range mons {
		if info.Addr == "" || s.stop[info.Addr] != nil {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		s.stop[info.Addr] = stop
		s.running.Go(func() { s.keepSharing(ctx, info.Addr) })
	}
}

// sharesClock reports whether an OSD shares its clock, which takes a connection to each monitor.
// In a large cluster only the first OSD of each host that is up does.
func sharesClock(m *objstore.Map, id int) bool {
	self := m.OSD(id)
	return len(m.OSDs) <= allClocksUpTo || self == nil ||
		!slices.ContainsFunc(m.OSDs, func(o objstore.OSDInfo) bool { return o.Up && o.Host == self.Host && o.ID < id })
}

func (s *clockSharer) keepSharing(ctx context.Context, addr string) {
	for delay := clockRetry; ctx.Err() == nil; delay = min(2*delay, maxClockRetry) {
		began := time.Now()
		err := s.share(ctx, addr)
		s.client.log.Debug("the monitor is not reading this process's clock", "addr", addr, "err", err)
		if time.Since(began) > maxClockRetry {
			delay = clockRetry
		}
		pause(ctx, delay)
	}
}

// share answers one monitor's queries until the connection fails.
func (s *clockSharer) share(ctx context.Context, addr string) error {
	conn, err := dial(addr, s.client.tls)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // it also ends the stream
	stream, err := monv1.NewClockClient(conn).Share(ctx)
	if err != nil {
		return err
	}
	host, _ := os.Hostname() // health also names the certificate
	for err = stream.Send(&monv1.ClockReading{Host: clip(host)}); err == nil; {
		if _, err = stream.Recv(); err == nil {
			err = stream.Send(&monv1.ClockReading{UnixMillis: time.Now().UnixMilli()})
		}
	}
	return err
}
