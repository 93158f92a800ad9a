package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"runtime"

	"golang.org/x/sys/unix"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/core/tuning"
	"pillarbox/internal/frontend/gateway"
	"pillarbox/internal/host/service"
	"pillarbox/internal/host/version"
	"pillarbox/internal/monitoring/metrics"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// bufferPerRequest bounds the buffered part of an upload, in bytes.
const bufferPerRequest = 16 << 20

// GatewayOptions configure RunGateway.
type GatewayOptions struct {
	Conf    string
	Stack   stack.Options
	S3      gateway.Options
	Metrics metrics.Endpoint
	Log     *slog.Logger
	Waiter  *service.Waiter // nil to fail if the cluster is unreachable
	Ready   func(addr string)
}

// RunGateway serves a cluster over S3. On SIGINT, SIGTERM or SIGHUP it finishes active requests and returns.
func RunGateway(ctx context.Context, opt GatewayOptions) (err error) {
	defer runtime.KeepAlive(tuning.ForGateway())
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, unix.SIGINT, unix.SIGTERM, unix.SIGHUP)
	defer signal.Stop(signals)
	opt.Stack.DirtyPerFile, opt.Stack.Log = bufferPerRequest, opt.Log
	opt.Stack.Program = monapi.Program{Kind: monapi.GatewayClient, Place: opt.S3.Addr, Version: version.String()}
	s, err := connectGateway(ctx, opt)
	if errors.Is(err, service.ErrStopped) {
		opt.Log.Info("stopped by a signal")
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if s.Cluster().Member.Restricted() {
		return fmt.Errorf("the credentials in %s are restricted to a directory; a gateway needs a token created without --dir: %w", opt.Conf, objstore.NotPermitted)
	}
	g, err := gateway.Serve(ctx, opt.S3, gateway.Backend{FS: s.FS, Client: s.Client, NoteUpload: s.NoteUpload, Monitors: s.Cluster().Member.Mons.Command, Log: opt.Log})
	if err != nil {
		return err
	}
	tiering := metrics.Collector{Log: opt.Log, Gather: func(_ context.Context, sink metrics.Sink) error {
		sink.Tier(s.Tiered())
		return nil
	}}
	exporter, err := metrics.Serve(opt.Metrics, opt.Log, g.Metrics(), s.Pools, tiering)
	if err == nil {
		defer s.StartTiering(ctx)()
		defer s.StartEncrypting(ctx)()
		defer s.StartKeyChecks(ctx)()
		opt.Ready(g.Addr())
		opt.Log.Info("shutting down: finishing active requests", "signal", (<-signals).String())
	}
	return errors.Join(err, g.Close(), exporter.Close())
}

// connectGateway opens the cluster. A signal cancels that.
func connectGateway(ctx context.Context, opt GatewayOptions) (s *stack.Stack, err error) {
	ctx, stop := signal.NotifyContext(ctx, unix.SIGINT, unix.SIGTERM, unix.SIGHUP)
	defer stop()
	err = opt.Waiter.Retry(ctx, func() (err error) {
		s, err = stack.Connect(ctx, opt.Conf, opt.Stack)
		return service.ClusterUnreachable(err)
	})
	return s, err
}
