//go:build scale

package scale

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"pillarbox/internal/core/wait"
	"pillarbox/mon"
	"pillarbox/mon/member"
	"pillarbox/mon/monrpc"
	"pillarbox/mon/monrpc/monv1"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

var quiet = slog.New(slog.DiscardHandler)

// fleet simulates OSDs and mounts. Each has its own certificate and connections. They share
// the decoded maps, which would otherwise take more CPU time than the monitors do.
type fleet struct {
	t     *testing.T
	ca    *pki.CA
	addrs []string // of the monitors

	ready chan struct{} // closed to let the new processes run

	mapBytes  atomic.Int64 // received by all watches
	falseDown atomic.Int64 // times that a running OSD found itself marked down

	mu    sync.Mutex
	views []*view
}

// view is a cluster map, and the groups that the OSDs report under it.
type view struct {
	*objstore.Map
	encoded []byte
	acting  [][]int // of the metadata groups
	reports []mon.Report
}

func (f *fleet) decode(encoded []byte) (*view, error) {
	f.mapBytes.Add(int64(len(encoded)))
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, v := range f.views {
		if bytes.Equal(v.encoded, encoded) {
			return v, nil
		}
	}
	cm, err := objstore.ParseMap(encoded)
	if err != nil {
		return nil, err
	}
	acting := f.actingSets(cm)
	v := &view{cm, encoded, acting, groupReports(cm, acting)}
	f.views = append(f.views, v)
	return v, nil
}

// actingSets runs CRUSH only if no known map has the same placement.
func (f *fleet) actingSets(cm *objstore.Map) (sets [][]int) {
	for _, v := range f.views {
		if v.Balancer.StepEpoch == cm.Balancer.StepEpoch && slices.EqualFunc(v.OSDs, cm.OSDs, func(a, b objstore.OSDInfo) bool { return a.In == b.In }) {
			return v.acting
		}
	}
	for pg := range uint32(cm.Meta().PGs) {
		sets = append(sets, cm.Acting(cm.Meta(), pg))
	}
	return sets
}

func groupReports(cm *objstore.Map, acting [][]int) []mon.Report {
	reports, meta := make([]mon.Report, len(cm.OSDs)), cm.Meta()
	for i := range reports {
		reports[i] = mon.Report{
			Epoch: cm.Epoch, Absent: bytes.Repeat([]byte{0xff}, meta.PGs/8),
			Files: map[uint32]uint64{}, FilesChecked: map[uint32]uint64{}, CoveredAt: map[uint32]int64{},
		}
	}
	for pg := range uint32(meta.PGs) {
		voters := slices.Clone(acting[pg])
		up := slices.DeleteFunc(slices.Clone(voters), func(id int) bool { return !cm.OSD(id).Up })
		for _, id := range voters {
			reports[id].Groups++
			reports[id].Absent[pg/8] &^= 1 << (pg % 8)
		}
		if 2*len(up) <= len(voters) {
			continue
		}
		r := &reports[up[0]]
		r.Leads++
		r.Degraded += len(voters) - len(up)
		slices.Sort(voters)
		slices.Sort(up)
		r.Quorums = append(r.Quorums, objstore.Quorum{PGs: []uint32{pg}, Voters: voters, Current: up})
		r.Files[pg], r.FilesChecked[pg], r.CoveredAt[pg] = 3_000_000, 1, time.Now().Unix()
	}
	return reports
}

// process is a simulated OSD or mount.
type process struct {
	*fleet
	tls     *tls.Config
	mons    *monrpc.Client
	view    atomic.Pointer[view] // nil until the process has started
	running sync.WaitGroup
	stop    func()
}

func (f *fleet) start(id pki.Identity, run func(context.Context, *process)) *process {
	creds, err := mon.IssueBy(f.ca, id)
	check(f.t, err)
	p := &process{fleet: f}
	p.tls, err = creds.TLS()
	check(f.t, err)
	p.mons, err = monrpc.NewClient(f.addrs, p.tls, quiet)
	check(f.t, err)
	ctx, cancel := context.WithCancel(f.t.Context())
	p.stop = func() { cancel(); p.running.Wait(); check(f.t, p.mons.Close()) }
	f.t.Cleanup(p.stop)
	ready := f.ready
	p.running.Go(func() {
		if wait.For(ctx, ready) == nil {
			run(ctx, p)
		}
	})
	return p
}

func (f *fleet) startMount(n int) *process {
	host := fmt.Sprint("mx", n)
	return f.start(pki.Identity{Role: pki.Client, Name: "client." + host}, func(ctx context.Context, p *process) {
		retry(ctx, func() error { _, _, err := p.mons.NewSession(ctx); return err })
		p.watch(ctx, &monv1.Program{Kind: "mount", Host: host, Place: "/mail"}, func(*view) {})
	})
}

func (f *fleet) startOSD(info objstore.OSDInfo, delay time.Duration) *process {
	info.Starts, info.Run, info.Bookmark = info.Starts+1, mon.NewFSID(), (info.Starts+1)<<32
	return f.start(pki.Identity{Role: pki.OSD, Name: fmt.Sprint("osd.", info.ID)}, func(ctx context.Context, p *process) {
		if wait.Sleep(ctx, delay) != nil {
			return
		}
		boot := func() {
			retry(ctx, func() error { return (&member.Member{Mons: p.mons}).Reannounce(ctx, info) })
		}
		boot()
		began, wasUp := time.Now(), true
		p.running.Go(func() { p.mons.Beat(ctx, func() mon.Report { return p.report(info, time.Since(began)) }) })
		p.watch(ctx, nil, func(v *view) {
			up := v.OSD(info.ID).Up
			if !up && wasUp {
				f.falseDown.Add(1)
			}
			if wasUp = up; !up {
				boot()
			}
		})
	})
}

// report describes a busy OSD, whose counters differ in each heartbeat.
func (p *process) report(info objstore.OSDInfo, uptime time.Duration) (r mon.Report) {
	if v := p.view.Load(); v != nil {
		r = v.reports[info.ID]
	}
	used := 4e12 + uint64(uptime.Microseconds())
	r.Run, r.MapFormat, r.Revocation = info.Run, objstore.MapFormat, true
	r.Total, r.Free, r.Bookmark = 8e12, 8e12-used, info.Bookmark+uint64(uptime/(5*time.Second))
	r.Pools, r.Trash.Bytes = map[int]mon.PoolUse{1: {Chunks: used >> 20, Bytes: used / 2}}, used/100
	r.Space = &mon.SpaceReport{Counted: true, Pools: map[int]objstore.PoolSpace{0: {}, 1: {}}}
	r.Scrub = &mon.ScrubReport{Ended: time.Now().Truncate(24 * time.Hour)}
	r.Latency = &mon.LatencyReport{Disk: new(8 + rand.Int64N(8)), Peers: map[int]int64{}}
	for i := range 8 {
		r.Latency.Peers[(info.ID+1+i)%*osdCount] = rand.Int64N(3)
	}
	return r
}

func retry(ctx context.Context, attempt func() error) {
	for attempt() != nil && wait.Sleep(ctx, time.Second) == nil {
	}
}

// watch follows the map on one monitor and shares the clock with all, as monrpc.Client.Watch does.
func (p *process) watch(ctx context.Context, program *monv1.Program, apply func(*view)) {
	var conns []*grpc.ClientConn
	for _, addr := range p.addrs {
		conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(credentials.NewTLS(pki.Expect(p.tls, pki.Mon))))
		if err != nil {
			p.t.Error(err)
			return
		}
		defer func() { _ = conn.Close() }() // fails only if it is closed
		conns = append(conns, conn)
		p.running.Go(func() { retry(ctx, func() error { return shareClock(ctx, conn) }) })
	}
	next := rand.IntN(len(conns))
	retry(ctx, func() error {
		next++
		request := &monv1.WatchRequest{MapFormat: objstore.MapFormat, Program: program, Heartbeats: true}
		stream, err := monv1.NewMonClient(conns[next%len(conns)]).Watch(ctx, request)
		for err == nil {
			var reply *monv1.MapReply
			if reply, err = stream.Recv(); len(reply.GetMap()) == 0 {
				continue
			}
			var v *view
			if v, err = p.decode(reply.Map); err == nil {
				p.view.Store(v)
				apply(v)
			}
		}
		return err
	})
}

func shareClock(ctx context.Context, conn *grpc.ClientConn) error {
	stream, err := monv1.NewClockClient(conn).Share(ctx)
	for err == nil {
		if err = stream.Send(&monv1.ClockReading{UnixMillis: time.Now().UnixMilli()}); err == nil {
			_, err = stream.Recv()
		}
	}
	return err
}
