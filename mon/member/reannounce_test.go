package member

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"pillarbox/mon"
	"pillarbox/mon/monrpc"
	"pillarbox/mon/monrpc/monv1"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// lateMonitor has no quorum for the first requests, and then refuses the OSD.
type lateMonitor struct {
	monv1.UnimplementedMonServer
	requests atomic.Int32
}

func (m *lateMonitor) Boot(context.Context, *monv1.BootRequest) (*monv1.MapReply, error) {
	kind := objstore.NotPermitted
	if m.requests.Add(1) <= 3 {
		kind = objstore.Unavailable
	}
	return nil, status.Errorf(codes.FailedPrecondition, "%02x %s", byte(kind), kind.Error())
}

func TestReannounceRetriesUntilAMonitorDecides(t *testing.T) {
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
	cfg, err := creds.TLS()
	check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(cfg)))
	monv1.RegisterMonServer(server, &lateMonitor{})
	go func() { _ = server.Serve(listener) }() // Reannounce reports a failure
	defer server.Stop()
	mons, err := monrpc.NewClient([]string{listener.Addr().String()}, cfg, slog.New(slog.DiscardHandler))
	check(err)
	m := &Member{Mons: mons}
	defer func() { check(m.Close()) }()

	if err := m.Reannounce(t.Context(), objstore.OSDInfo{}); !errors.Is(err, objstore.NotPermitted) {
		t.Errorf("got %v, want the monitor's refusal", err)
	}
}
