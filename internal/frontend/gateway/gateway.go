// Package gateway runs the S3 gateway (package s3) as an HTTP server: TLS, the
// user cache, the access log, metrics, lifecycle rules and draining.
package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pillarbox/cachefs"
	"pillarbox/fusefs"
	"pillarbox/internal/frontend/httplog"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/s3"
)

const drainTimeout = 30 * time.Second // for requests in progress when the gateway closes

// Options configure Serve.
type Options struct {
	Addr            string
	Domains         []string // for virtual-hosted-style requests
	Region          string
	AccessLog       string        // a file; "" for none
	TLSCert, TLSKey string        // PEM files; "" for plain HTTP
	LifecycleDay    time.Duration // the length of a day in lifecycle rules
}

// Validate refuses options that cannot work. addrFlag names Addr in the error.
func (o Options) Validate(addrFlag string) error {
	switch _, _, err := net.SplitHostPort(o.Addr); {
	case err != nil:
		return fault.Usage.Errorf("--%s %q: must be HOST:PORT", addrFlag, o.Addr)
	case (o.TLSCert == "") != (o.TLSKey == ""):
		return fault.Usage.Errorf("--s3-tls-cert and --s3-tls-key must be used together")
	case o.LifecycleDay <= 0:
		return fault.Usage.Errorf("--s3-lifecycle-day: must be positive")
	}
	return nil
}

// Backend is the store that a gateway serves.
type Backend struct {
	FS       *cachefs.FS
	Client   *client.Client  // for the usage of volumes, and extents; may be nil
	Mount    *fusefs.Mounted // if this process also mounts FS
	Monitors monapi.Sender
	Log      *slog.Logger

	NoteUpload func(objstore.VolumeID) // see stack.Stack
}

func (b Backend) gateway(o s3.Options) *s3.Gateway {
	o.Users, o.Log = newUserCache(b.Monitors), b.Log
	o.BindGrant = func(ctx context.Context, user, name string, dir objstore.Ino) error {
		_, err := monapi.S3Bind.Call(ctx, b.Monitors, monapi.Binding{User: user, Bucket: name, Dir: dir})
		return err
	}
	if b.Client != nil {
		o.Extents = b.Client
		o.VolumeUsage = func(ctx context.Context, vol objstore.VolumeID) (files, bytes uint64, err error) {
			all, err := b.Client.Usage(ctx, []objstore.VolumeID{vol})
			return all[vol].Used.Files, all[vol].Used.Bytes, err
		}
	}
	return s3.New(namespace{b.FS, b.Mount, b.NoteUpload}, o)
}

// Server is a running gateway. A nil Server may be closed.
type Server struct {
	backend   Backend
	http      *http.Server
	listener  net.Listener
	accessLog *os.File // may be nil
	metrics   *requestMetrics
	health    healthCheck
	draining  atomic.Bool
	served    chan error
	stop      context.CancelFunc
	tasks     sync.WaitGroup
}

// Serve starts a gateway. It runs until Close, even if ctx ends.
func Serve(ctx context.Context, opt Options, b Backend) (_ *Server, err error) {
	s := &Server{backend: b, metrics: newRequestMetrics(), served: make(chan error, 1)}
	var cfg *tls.Config
	if opt.TLSCert != "" {
		cert, err := tls.LoadX509KeyPair(opt.TLSCert, opt.TLSKey)
		if err != nil {
			return nil, fmt.Errorf("load the certificate of the S3 gateway: %w", err)
		}
		cfg = &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}
	}
	if opt.AccessLog != "" {
		if s.accessLog, err = os.OpenFile(opt.AccessLog, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640); err != nil {
			return nil, fmt.Errorf("open the S3 access log: %w", err)
		}
	}
	if s.listener, err = net.Listen("tcp", opt.Addr); err != nil {
		return nil, errors.Join(fmt.Errorf("serve S3 on %s: %w", opt.Addr, err), s.closeLog())
	}
	g := b.gateway(s3.Options{Domains: opt.Domains, Region: opt.Region, Access: s.record})
	bound := b.bind(ctx, g, bindWait)
	detached := context.WithoutCancel(ctx)
	s.http = &http.Server{
		Handler: s.withHealthCheck(g), ReadHeaderTimeout: 20 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog: httplog.New(b.Log), BaseContext: func(net.Listener) context.Context { return detached },
	}
	refused := func() { s.metrics.record(s3.Access{Operation: "Unknown", Status: http.StatusServiceUnavailable}) }
	limited := limitMemory(s.http, s.listener, cfg, refused)
	go func() { s.served <- s.http.Serve(limited) }()
	ctx, s.stop = context.WithCancel(detached)
	lifecycle := &s3.Lifecycle{Gateway: g, Every: min(time.Hour, max(opt.LifecycleDay/4, time.Second)), Day: opt.LifecycleDay}
	s.tasks.Go(func() { lifecycle.Run(ctx) })
	if !bound {
		s.tasks.Go(func() { b.keepBinding(ctx, g) })
	}
	opt.warnOfPlainHTTP(s.listener.Addr(), b.Log)
	b.Log.Info("serving S3", "addr", s.Addr())
	return s, nil
}

// Addr is the address that the gateway listens on.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Metrics returns the collector of the gateway's requests.
func (s *Server) Metrics() prometheus.Collector { return s.metrics }

func (s *Server) record(a s3.Access) {
	s.metrics.record(a)
	if s.accessLog == nil {
		return
	}
	if _, err := s.accessLog.WriteString(a.LogLine()); err != nil {
		s.backend.Log.Warn("write the S3 access log", "err", err)
	}
}

// Close lets active requests finish and stops the gateway.
func (s *Server) Close() (err error) {
	if s == nil {
		return nil
	}
	s.draining.Store(true)
	s.stop()
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if s.http.Shutdown(ctx) != nil {
		err = s.http.Close()
	}
	if serveErr := <-s.served; !errors.Is(serveErr, http.ErrServerClosed) {
		err = errors.Join(err, fmt.Errorf("serve S3: %w", serveErr))
	}
	s.tasks.Wait()
	return errors.Join(err, s.closeLog())
}

func (s *Server) closeLog() error {
	if s.accessLog == nil {
		return nil
	}
	return s.accessLog.Close()
}
