package node

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/frontend/gateway"
	"pillarbox/internal/monitoring/metrics"
	"pillarbox/objstore/durable"
)

const (
	// serviceRetry is the time between attempts to start a server.
	serviceRetry = 5 * time.Second

	// s3AddrFile holds the address at which a single-node store last served S3, and its
	// directory, so that a copy of the store does not claim the port.
	s3AddrFile = "s3.addr"
)

// optionalServer is a server that mail does not depend on.
type optionalServer struct {
	name  string
	start func(context.Context) (io.Closer, error)
	err   error // of the last attempt to start it
}

// lostPortError means that another program has taken the default S3 port from this store.
// It stops neither a mount nor a reload.
type lostPortError struct{ error }

// startServers starts the admin API and the optional servers.
func (m *mount) startServers(ctx context.Context) error {
	m.stopped = append([]optionalServer{{name: "admin socket", start: m.serveAdmin}}, m.optionalServices()...)
	return m.startStopped(ctx)
}

func (m *mount) startAdmin(ctx context.Context) error {
	admin, err := m.serveAdmin(ctx)
	if err == nil {
		m.servers = append(m.servers, admin)
	}
	return err
}

func (m *mount) serveAdmin(ctx context.Context) (io.Closer, error) {
	admin := m.adminServer()
	if err := admin.Listen(ctx, m.home); err != nil {
		return nil, errors.Join(err, admin.Close())
	}
	return admin, nil
}

// startOptional starts as many as it can of the S3 gateway, metrics and profiles.
func (m *mount) startOptional(ctx context.Context) error {
	m.stopped = m.optionalServices()
	return m.startStopped(ctx)
}

func (m *mount) optionalServices() []optionalServer {
	requests := &gatewayMetrics{}
	return []optionalServer{
		{name: "S3 gateway", start: func(ctx context.Context) (io.Closer, error) {
			g, err := m.serveS3(ctx)
			requests.gateway.Store(g)
			return g, err
		}},
		{name: "metrics", start: func(context.Context) (io.Closer, error) {
			return metrics.Serve(m.opt.Metrics, m.log, metrics.Collector{Gather: m.gather, Log: m.log}, m.Pools, requests)
		}},
		{name: "profiles", start: func(context.Context) (io.Closer, error) { return metrics.ServeProfiles(m.opt.Pprof, m.log) }},
		{name: "skipping UIDs", start: m.startSkippingUIDs},
		{name: "search for homes that are not accounts", start: m.startStraySearch},
	}
}

// startStopped makes one attempt to start each stopped server, and publishes the
// failures for health. It returns those that must fail a mount or a reload.
func (m *mount) startStopped(ctx context.Context) (fatal error) {
	var stopped []optionalServer
	var failures error
	for _, s := range m.stopped {
		server, err := s.start(ctx)
		if err == nil {
			m.servers = append(m.servers, server)
			if s.err != nil {
				m.log.Info("a server has started after a failure", "server", s.name)
			}
			continue
		}
		if s.err != nil && s.err.Error() != err.Error() {
			m.log.Error("cannot start a server; retrying", "server", s.name, "err", terminal.OneLine(err))
		}
		s.err = err
		stopped, failures = append(stopped, s), errors.Join(failures, err)
		if !errors.As(err, new(lostPortError)) {
			fatal = errors.Join(fatal, err)
		}
	}
	m.stopped = stopped
	m.unstarted.Store(&failures)
	return fatal
}

func (m *mount) closeServers() (err error) {
	for _, server := range slices.Backward(m.servers) {
		err = errors.Join(err, server.Close())
	}
	m.servers, m.stopped = nil, nil
	return err
}

// serveS3 starts the gateway of a single-node store. It returns nil if there is none.
//
// Several stores on one host share the default port, so a store that has never had it runs
// without S3. It must not retry: it would take the port while the other store reloads.
func (m *mount) serveS3(ctx context.Context) (*gateway.Server, error) {
	if m.Local == nil {
		return nil, nil
	}
	addr := m.opt.S3.Addr
	claim := addr + " " + m.home.Path
	served, _ := os.ReadFile(m.home.File(s3AddrFile)) // missing if it has never served S3
	if addr != "" {
		g, err := gateway.Serve(ctx, m.opt.S3, m.gatewayBackend())
		switch {
		case err == nil:
			if string(served) != claim {
				m.noteS3Addr(durable.Replace(m.home.File(s3AddrFile), []byte(claim)))
			}
			return g, nil
		case !errors.Is(err, unix.EADDRINUSE) || m.opt.S3Required:
			return nil, err
		case string(served) == claim:
			return nil, lostPortError{err}
		}
		m.log.Warn("S3 is not served: the port is in use; choose another with --s3", "addr", addr)
	}
	m.noteS3Addr(os.Remove(m.home.File(s3AddrFile)))
	return nil, nil
}

func (m *mount) gatewayBackend() gateway.Backend {
	return gateway.Backend{FS: m.FS, Client: m.Client, Mount: m.fuse, NoteUpload: m.NoteUpload, Monitors: m.Command, Log: m.log}
}

func (m *mount) noteS3Addr(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.log.Warn("cannot record whether the store serves S3", "err", err)
	}
}

// gatewayMetrics collects the metrics of a gateway, which may start after the metrics server.
type gatewayMetrics struct {
	gateway atomic.Pointer[gateway.Server]
}

// Describe implements prometheus.Collector. It describes nothing, so the metrics may vary.
func (*gatewayMetrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c *gatewayMetrics) Collect(ch chan<- prometheus.Metric) {
	if g := c.gateway.Load(); g != nil {
		g.Metrics().Collect(ch)
	}
}
