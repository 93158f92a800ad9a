// Package dashboard serves the web dashboard of a single-node store or a cluster.
//
// One goroutine polls the store through the calls that the command line uses, and
// publishes immutable snapshots. Handlers render pages from the latest snapshot. Only
// the Top page and the list of clients send requests of their own. The account pages go
// through package desk, as does the JSON API in package api.
package dashboard

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/frontend/httplog"
	"pillarbox/internal/host/datadir"
	"pillarbox/internal/host/service"
	"pillarbox/internal/ops/account"
	"pillarbox/objstore/fault"
)

// Options configure Run.
type Options struct {
	Point string // the mount point
	Conf  string // an admin's credentials; used if the mount belongs to a cluster

	ConfGiven bool // never use the mount's credentials instead of Conf

	Addr            string
	TLSCert, TLSKey string // PEM files; "" for plain HTTP
	StateDir        string
	TokenFile       string // "" for the file "token" in StateDir
	Interval        time.Duration

	DovecotConf string
	// Backups returns the location and the key file that this host's settings give for the mount, or "".
	Backups func() (from, keyFile string, _ error)

	Log    *slog.Logger
	Waiter *service.Waiter // nil to fail if the mount is not up
	Ready  func()
}

// Check validates the options without reading files.
func (o Options) Check() error {
	switch host, _, err := net.SplitHostPort(o.Addr); {
	case err != nil || host == "":
		return fault.Usage.Errorf("--addr %q: must be HOST:PORT, such as 127.0.0.1:7490, or 0.0.0.0:7490 for all interfaces", o.Addr)
	case (o.TLSCert == "") != (o.TLSKey == ""):
		return fault.Usage.Errorf("--tls-cert and --tls-key must be used together")
	case o.TLSCert == "" && !isLoopback(host):
		return needsTLS(o.Addr)
	case o.StateDir == "":
		return fault.Usage.Errorf("--state-dir must name a directory")
	case o.Interval < 100*time.Millisecond || o.Interval > time.Minute:
		return fault.Usage.Errorf("--interval %v: must be from 100ms to 1m", o.Interval)
	}
	return nil
}

func needsTLS(addr string) error {
	return fault.Usage.Errorf("--addr %q is not a loopback address, so it needs TLS; give --tls-cert and --tls-key", addr)
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// Run serves the dashboard until ctx ends.
func Run(ctx context.Context, opt Options) (err error) {
	if err := opt.Check(); err != nil {
		return err
	}
	var st *store
	err = opt.Waiter.Retry(ctx, func() (err error) {
		st, err = openStore(ctx, opt)
		if errors.Is(err, fault.MountInUse) || errors.Is(err, fault.NotRunning) {
			return service.Pending("the mount", err)
		}
		return err
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, st.top.Close(), st.admin.Close()) }()
	dir := &datadir.Dir{Path: opt.StateDir}
	if err := dir.Create(); err != nil {
		return err
	}
	if dir, err = datadir.LockDaemon(dir.Path); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Unlock()) }()
	if opt.TokenFile == "" {
		opt.TokenFile = filepath.Join(opt.StateDir, "token")
	}
	if _, err := os.Stat(opt.TokenFile); errors.Is(err, fs.ErrNotExist) {
		opt.Log.Info("creating a login token", "file", opt.TokenFile)
	}
	token, err := loadToken(opt.TokenFile)
	if err != nil {
		return err
	}
	past, err := openHistory(dir.File("history-"+st.fsid+".json"), opt.Log)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	work := &background{ctx: ctx}
	defer work.wait()
	defer cancel()
	p := &poller{store: st, history: past, interval: opt.Interval, log: opt.Log}
	d, err := desk.Open(ctx, desk.Config{
		Store: account.Store{Point: st.point, Layout: st.layout, DovecotConf: opt.DovecotConf}, Monitors: st.admin.Command,
		Backups: opt.Backups, JobDir: dir.File("jobs-" + st.fsid), Go: work.start, Log: opt.Log,
	})
	if err != nil {
		return err
	}
	defer d.Close()
	s, err := newServer(opt, st, p, d, token)
	if err != nil {
		return err
	}
	l, err := listen(opt)
	if err != nil {
		return err
	}
	work.start(p.run)
	work.start(st.admin.Maintain)
	return serve(ctx, opt, l, s.handler())
}

func listen(opt Options) (net.Listener, error) {
	var config *tls.Config
	if opt.TLSCert != "" {
		cert, err := tls.LoadX509KeyPair(opt.TLSCert, opt.TLSKey)
		if err != nil {
			return nil, fault.Usage.Errorf("--tls-cert %q, --tls-key %q: %w", opt.TLSCert, opt.TLSKey, err)
		}
		config = &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}
	}
	l, err := net.Listen("tcp", opt.Addr)
	if err != nil {
		return nil, fmt.Errorf("serve the dashboard: %w", err)
	}
	if config != nil {
		return tls.NewListener(l, config), nil
	}
	if addr, ok := l.Addr().(*net.TCPAddr); !ok || !addr.IP.IsLoopback() { // "localhost" can resolve to anything
		return nil, errors.Join(needsTLS(l.Addr().String()), l.Close())
	}
	return l, nil
}

func serve(ctx context.Context, opt Options, l net.Listener, h http.Handler) error {
	server := &http.Server{
		Handler: h, ReadTimeout: 30 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    httplog.New(opt.Log),
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // Serve reports the outcome
	scheme := "http"
	if opt.TLSCert != "" {
		scheme = "https"
	}
	opt.Log.Info("serving the dashboard", "url", scheme+"://"+l.Addr().String(), "token_file", opt.TokenFile)
	opt.Ready()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve the dashboard: %w", err)
	}
	return nil
}

// background runs the work that outlives a request.
type background struct {
	ctx   context.Context
	mu    sync.Mutex // orders start and wait
	tasks sync.WaitGroup
}

// start runs fn in a goroutine, unless the dashboard is stopping.
func (b *background) start(fn func(context.Context)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx.Err() == nil {
		b.tasks.Go(func() { fn(b.ctx) })
	}
}

// wait returns when all work has ended. The context must be cancelled.
func (b *background) wait() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tasks.Wait()
}
