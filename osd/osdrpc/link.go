package osdrpc

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"

	"pillarbox/internal/core/dialhook"
)

// link is one connection to an OSD, made when it is first used and made again
// whenever it breaks.
type link struct {
	*grpc.ClientConn
	dialed func(error) // after each attempt to connect
	tls    *tls.Config

	mu      sync.Mutex
	raw     net.Conn      // the newest
	counted segmentCounts // of raw
}

// Delays between attempts to connect. After a stall, a client must reconnect within objstore.GracePeriod.
const (
	firstDelay = 100 * time.Millisecond
	maxDelay   = time.Second
)

// Unused streams and connections are closed, because their pings would grow with the cluster.
// A client keeps its connections longer, since a user would wait for the next handshake.
const (
	idleTime       = 10 * time.Second
	clientIdleTime = 5 * time.Minute
)

// newLink does not connect yet. cfg is the result of clientTLS.
func newLink(addr string, cfg *tls.Config, idle time.Duration, dialed func(error)) (*link, error) {
	l := &link{dialed: dialed, tls: cfg}
	cc, err := grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(batchedTLS{credentials.NewTLS(cfg)}),
		experimental.WithBufferPool(framePool{}),
		grpc.WithContextDialer(l.dial),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
		grpc.WithIdleTimeout(idle),
		grpc.WithUnaryInterceptor(sendLease),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(newCodec()), grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: firstDelay, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxDelay},
			MinConnectTimeout: dialMax,
		}),
		// gRPC pings every 10 seconds at most, which finds a peer that hangs. One
		// that is gone from the network is found by Timeout, which becomes
		// TCP_USER_TIMEOUT, with the probes that connect asks for.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: silence, PermitWithoutStream: true}),
		grpc.WithStaticStreamWindowSize(window),
		grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithReadBufferSize(ioBuffer),
		grpc.WithWriteBufferSize(ioBuffer),
	)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	l.ClientConn = cc
	return l, nil
}

func (l *link) connect(ctx context.Context, addr string) (net.Conn, error) {
	if dialhook.Dial != nil {
		return dialhook.Dial(ctx, l.tls, addr)
	}
	// TCP sends a probe only if the server's ping is overdue.
	d := net.Dialer{Timeout: dialMax, KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: pingEvery + time.Second, Interval: time.Second, Count: 2,
	}}
	return d.DialContext(ctx, "tcp", addr)
}

func (l *link) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := l.connect(ctx, addr)
	if err == nil {
		l.mu.Lock()
		l.raw, l.counted = c, segmentCounts{}
		l.mu.Unlock()
	}
	l.dialed(err)
	return c, err
}

// retry ends the wait after a failed attempt to connect. It leaves other links alone, because
// ResetConnectBackoff reads a map without its lock, and a link that stops being idle writes that map.
func (l *link) retry() {
	if l.GetState() == connectivity.TransientFailure {
		l.ResetConnectBackoff()
	}
}

// sever ends the connection there is, so that a new one is made. gRPC itself
// would go on using one whose other end hangs.
func (l *link) sever() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.raw != nil {
		l.raw.Close()
	}
}
