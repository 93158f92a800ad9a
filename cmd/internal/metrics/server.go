// Package metrics serves Prometheus metrics and Go profiles on loopback
// addresses. docs/monitoring.md explains every metric.
package metrics

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"pillarbox/cmd/internal/version"
	"pillarbox/objstore/fault"
)

// CheckAddr refuses an address that other hosts could reach, because the
// endpoints have neither TLS nor authentication. It accepts "".
func CheckAddr(flag, addr string) error {
	if addr == "" {
		return nil
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return fault.Usage.Errorf("--%s %q: must be HOST:PORT", flag, addr)
	}
	if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return fault.Usage.Errorf("--%s %q: must be a loopback address; use a TLS proxy for remote access", flag, addr)
	}
	return nil
}

// Server is an HTTP endpoint. A nil Server serves nothing and may be closed.
type Server struct {
	http   *http.Server
	served chan error
}

// Serve serves /metrics. It returns nil if addr is empty.
func Serve(addr string, log *slog.Logger, parts ...prometheus.Collector) (*Server, error) {
	if err := CheckAddr("metrics", addr); err != nil || addr == "" {
		return nil, err
	}
	reg := prometheus.NewRegistry()
	info := prometheus.NewGauge(prometheus.GaugeOpts{Name: "pillarbox_build_info", ConstLabels: prometheus.Labels{"version": version.String()}})
	info.Set(1)
	for _, c := range append(parts, info, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})) {
		if err := reg.Register(c); err != nil {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(reg, promhttp.HandlerOpts{ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn)}))
	return listen("metrics", addr, mux, log)
}

// ServeProfiles serves /debug/pprof. It returns nil if addr is empty.
func ServeProfiles(addr string, log *slog.Logger) (*Server, error) {
	if err := CheckAddr("pprof", addr); err != nil || addr == "" {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("POST /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return listen("profiles of this process", addr, mux, log)
}

func listen(what, addr string, h http.Handler, log *slog.Logger) (*Server, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("serve %s: %w", what, err)
	}
	s := &Server{&http.Server{Handler: h, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}, make(chan error, 1)}
	go func() { s.served <- s.http.Serve(l) }()
	log.Info("serving "+what, "addr", l.Addr().String())
	return s, nil
}

// Close stops the server.
func (s *Server) Close() error {
	if s == nil {
		return nil
	}
	err := s.http.Close()
	if serveErr := <-s.served; !errors.Is(serveErr, http.ErrServerClosed) {
		err = errors.Join(err, serveErr)
	}
	return err
}
