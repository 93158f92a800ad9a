package monrpc

import (
	"context"
	"crypto/x509"
	"net"
	"strconv"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"pillarbox/guard"
	"pillarbox/internal/core/release"
	"pillarbox/mon/internal/migration"
	"pillarbox/mon/monapi"
	"pillarbox/mon/monrpc/monv1"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// certificateOf returns the caller's certificate, or nil.
func certificateOf(ctx context.Context) *x509.Certificate {
	state, err := guard.Connection(ctx)
	if err != nil || len(state.PeerCertificates) == 0 {
		return nil
	}
	return state.PeerCertificates[0]
}

// addressOf returns the caller's IP address.
func addressOf(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		if host, _, err := net.SplitHostPort(p.Addr.String()); err == nil {
			return host
		}
	}
	return ""
}

// trackCaller records the use of the caller's certificate, until done is called.
func (s *Server) trackCaller(ctx context.Context) (done func()) {
	if cert := certificateOf(ctx); cert != nil {
		return s.mon.Access.TrackCredential(cert, addressOf(ctx), hostnameOf(ctx))
	}
	return func() {}
}

// trackProgram lists a watcher of the map as a client until ctx ends, if it has described itself.
func (s *Server) trackProgram(ctx context.Context, id pki.Identity, r *monv1.WatchRequest) {
	p := r.GetProgram()
	if p.GetKind() == "" {
		return
	}
	client := monapi.ClientInfo{Name: id.Name, Addr: addressOf(ctx), JoinEpoch: pki.JoinEpoch(certificateOf(ctx)), Program: monapi.Program{
		Kind: monapi.ClientKind(clip(p.GetKind())), Host: clip(p.GetHost()), Place: clip(p.GetPlace()), Version: watcherVersion(r),
	}}
	client.Keys = keysOf(ctx)
	if runs := metadata.ValueFromIncomingContext(ctx, runHeader); len(runs) == 1 {
		client.Run = clip(runs[0])
	}
	context.AfterFunc(ctx, s.mon.Access.TrackConnection(client))
}

func watcherVersion(r *monv1.WatchRequest) string {
	return migration.Version(clip(r.GetProgram().GetVersion()), int(r.GetMapFormat()))
}

// admitWatcher refuses a program that is too old for the cluster.
func (s *Server) admitWatcher(ctx context.Context, r *monv1.WatchRequest) error {
	if !release.TooOld(watcherVersion(r)) {
		return nil
	}
	shared, err := s.mon.SharedMap(ctx)
	if err != nil {
		return err
	}
	if err = migration.Admit(shared.Map, watcherVersion(r)); err != nil && r.GetProgram() != nil {
		return &answer{err.Error(), objstore.NotPermitted} // a running client logs only this kind as an error, and retries slowly
	}
	return err
}

// clip makes text fit a string field of a message.
func clip(text string) string { return strings.ToValidUTF8(text[:min(len(text), 255)], "?") }

// Describe makes the monitors list this process as a client while it is in Watch.
func (c *Client) Describe(p monapi.Program) {
	c.program.Store(&monv1.Program{Kind: clip(string(p.Kind)), Host: clip(p.Host), Place: clip(p.Place), Version: clip(p.Version)})
}

// runHeader has the monapi.ClientInfo.Run of a watcher.
const runHeader = "pillarbox-run"

// withRun lets the monitors tell a restart of a described client from a new connection.
func (c *Client) withRun(ctx context.Context) context.Context {
	if c.program.Load() == nil {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, runHeader, strconv.FormatInt(c.created.UnixNano(), 10))
}
