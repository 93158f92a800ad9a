package monrpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"pillarbox/mon"
	"pillarbox/mon/monrpc/monv1"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// busyMonitor redeems a token at once and responds late, with objstore.Exist.
type busyMonitor struct {
	monv1.UnimplementedMonServer
	redeemed   atomic.Bool
	stopDaemon func()
}

func (m *busyMonitor) Join(context.Context, *monv1.JoinRequest) (*monv1.JoinReply, error) {
	if m.redeemed.Swap(true) {
		return nil, toWire(objstore.NotPermitted)
	}
	m.stopDaemon()
	time.Sleep(attemptTime + time.Second)
	return nil, toWire(objstore.Exist)
}

// The daemon waits for the response even if it is asked to stop meanwhile.
func TestJoinWaitsForABusyMonitor(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ca, err := pki.NewCA("test")
	check(err)
	creds, err := mon.IssueBy(ca, pki.Identity{Role: pki.Mon, Name: "mon.a"})
	check(err)
	fingerprint, err := pki.Fingerprint(creds.CA)
	check(err)
	cfg, err := creds.TLS()
	check(err)
	cfg.ClientAuth = tls.VerifyClientCertIfGiven
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(cfg)))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	monv1.RegisterMonServer(server, &busyMonitor{stopDaemon: cancel})
	go func() { _ = server.Serve(listener) }() // Join reports a failure
	defer server.Stop()

	_, err = Join(ctx, pki.NewToken(fingerprint, []string{listener.Addr().String()}), objstore.OSDInfo{}, "")
	if !errors.Is(err, objstore.Exist) {
		t.Errorf("got %v, want the response to the first request", err)
	}
}
