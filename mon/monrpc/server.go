package monrpc

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"pillarbox/guard"
	"pillarbox/mon"
	"pillarbox/mon/internal/access"
	"pillarbox/mon/monapi"
	"pillarbox/mon/monrpc/monv1"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// Limits of what comes in, and times after which silence ends a connection.
const (
	maxRequest   = 4 << 20
	maxMessage   = 64 << 20 // of a response; the status has several kilobytes per OSD
	window       = 256 << 10
	clientWindow = 1 << 20
	maxWords     = 64
	maxWord      = 1 << 12
	pingEvery    = 2 * time.Second
	silence      = 4 * time.Second
	callTime     = 3 * time.Second         // the longest that a monitor works on a call
	bootTime     = 4500 * time.Millisecond // a boot also waits for other boots; below attemptTime
	handshakeMax = 5 * time.Second
)

// Server serves a monitor.
type Server struct {
	*grpc.Server
	monv1.UnimplementedMonServer
	Dropped *guard.Counter // what came to the port and was not for it
	mon     *mon.Monitor
	log     *slog.Logger
	gate    *guard.Gate
	deltas  *mapDeltas
}

// NewServer makes a server; Serve starts it and Stop ends it.
func NewServer(m *mon.Monitor, cfg *tls.Config, log *slog.Logger) *Server {
	cfg = cfg.Clone()
	cfg.ClientAuth = tls.VerifyClientCertIfGiven // who joins has none yet
	s := &Server{mon: m, log: log, Dropped: guard.New(log), gate: &guard.Gate{}, deltas: &mapDeltas{}}
	m.FollowLocalMap(s.gate.SetMap)
	s.Server = grpc.NewServer(append(s.Dropped.Options(),
		// A revoked caller may connect, so that authorize can tell it the reason.
		grpc.Creds(s.gate.Creds(s.Dropped.Creds(cfg), func(net.Addr, error) error { return nil })),
		grpc.MaxRecvMsgSize(maxRequest), grpc.MaxSendMsgSize(maxMessage), grpc.MaxConcurrentStreams(256),
		grpc.ConnectionTimeout(handshakeMax),
		// With adaptive windows, gRPC follows each heartbeat with a ping.
		grpc.StaticStreamWindowSize(window), grpc.StaticConnWindowSize(window),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingEvery, Timeout: silence - pingEvery}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.ChainUnaryInterceptor(s.unary), grpc.ChainStreamInterceptor(s.stream),
	)...)
	monv1.RegisterMonServer(s.Server, s)
	monv1.RegisterClockServer(s.Server, clockServer{mon: m})
	monv1.RegisterPreflightServer(s.Server, preflightServer{mon: m})
	return s
}

// may says which roles may make a call; nil: anybody, also without a certificate.
var may = map[string][]pki.Role{
	monv1.Mon_Join_FullMethodName:    nil,
	monv1.Mon_Renew_FullMethodName:   {pki.Mon, pki.OSD, pki.Client, pki.BoundClient, pki.Admin},
	monv1.Mon_Watch_FullMethodName:   {pki.Mon, pki.OSD, pki.Client, pki.BoundClient, pki.Admin},
	monv1.Clock_Share_FullMethodName: {pki.Mon, pki.OSD, pki.Client, pki.BoundClient, pki.Admin},
	monv1.Mon_Session_FullMethodName: {pki.Client, pki.BoundClient, pki.Admin},
	monv1.Mon_Boot_FullMethodName:    {pki.OSD},
	monv1.Mon_Beat_FullMethodName:    {pki.OSD},
	monv1.Mon_Command_FullMethodName: {pki.Admin, pki.Mon, pki.Client}, // who has a monitor's directory has the authority's key

	monv1.Preflight_Check_FullMethodName: nil,
}

type callerKey struct{}

func authorize(ctx context.Context, method string) (context.Context, error) {
	roles, known := may[method]
	if !known {
		return nil, fmt.Errorf("%s: %w", method, objstore.Unsupported)
	}
	if roles == nil {
		return ctx, nil
	}
	state, err := guard.Connection(ctx)
	if err != nil {
		return nil, err
	}
	id, err := pki.Caller(state)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, objstore.NotPermitted)
	}
	if !slices.Contains(roles, id.Role.Kind()) {
		return nil, fmt.Errorf("%s may not call %s: %w", id, method, objstore.NotPermitted)
	}
	return context.WithValue(ctx, callerKey{}, id), nil
}

// authorize refuses a call of a role that may not make it, and counts that.
func (s *Server) authorize(ctx context.Context, method string) (context.Context, error) {
	known, err := authorize(ctx, method)
	if cert := certificateOf(ctx); err == nil && cert != nil {
		err = s.gate.Check(cert)
	}
	switch {
	case errors.Is(err, objstore.Unsupported):
		s.Dropped.DropCall(ctx, guard.Unknown, err)
	case err != nil:
		s.Dropped.DropCall(ctx, guard.Role, err)
	}
	return known, err
}

func (s *Server) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	guard.Handled(ctx)
	ctx, err := s.authorize(ctx, info.FullMethod)
	if err != nil {
		return nil, toWire(err)
	}
	defer s.trackCaller(ctx)()
	id, _ := ctx.Value(callerKey{}).(pki.Identity)
	ctx = access.WithHostname(ctx, hostnameOf(ctx))
	limit := callTime
	if info.FullMethod == monv1.Mon_Boot_FullMethodName {
		limit = bootTime
	}
	ctx, cancel := context.WithTimeout(monapi.WithActor(ctx, monapi.Actor{Name: id.Name, Addr: addressOf(ctx)}), limit)
	defer cancel()
	res, err := next(ctx, req)
	s.Dropped.Refuse(ctx, err)
	return res, toWire(err)
}

type authorized struct {
	grpc.ServerStream
	ctx context.Context
}

func (a authorized) Context() context.Context { return a.ctx }

func (s *Server) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	ss = s.Dropped.Stream(ss)
	ctx, err := s.authorize(ss.Context(), info.FullMethod)
	if err != nil {
		return toWire(err)
	}
	defer s.trackCaller(ctx)()
	err = next(srv, authorized{ss, ctx})
	s.Dropped.Refuse(ctx, err)
	return toWire(err)
}

// callerOSD is the OSD that calls.
func callerOSD(ctx context.Context) (int, error) {
	id, _ := ctx.Value(callerKey{}).(pki.Identity)
	n, err := strconv.ParseUint(strings.TrimPrefix(id.Name, "osd."), 10, 31)
	if id.Role != pki.OSD || err != nil {
		return 0, fmt.Errorf("%s is not an OSD: %w", id, objstore.NotPermitted)
	}
	return int(n), nil
}

// Join implements monv1.MonServer.
func (s *Server) Join(ctx context.Context, r *monv1.JoinRequest) (*monv1.JoinReply, error) {
	if len(r.Secret) > 256 || len(r.Request) > 1<<14 {
		return nil, bad(fmt.Errorf("join: %w", objstore.Invalid))
	}
	j, err := s.mon.Join(ctx, mon.JoinRequest{
		TokenHash: pki.Token{Secret: r.Secret}.Hash(), Request: r.Request,
		PeerAddr: r.PeerUrl, MapFormat: int(r.MapFormat), Claim: claimOf(ctx),
		OSD: objstore.OSDInfo{UUID: r.Uuid, Host: r.Host, Rack: r.Rack, Weight: r.Weight, Witness: r.Witness, In: true},
	})
	if err != nil {
		return nil, err
	}
	m, err := json.Marshal(mapFor(j.Identity, j.Map))
	if err != nil {
		return nil, err
	}
	s.log.Info("joined", "who", j.Identity.String())
	return &monv1.JoinReply{Role: string(j.Identity.Role), Name: j.Identity.Name, Ca: j.CA, Certificate: j.Cert, Osd: int32(j.OSD), Map: m, InitialCluster: j.Initial}, nil
}

// mapFor is the cluster map as somebody may see it: who is bound to a directory is not told
// the names of others, which pools were chosen for.
func mapFor(id pki.Identity, m *objstore.Map) *objstore.Map {
	if id.Role.Dir() == 0 {
		return m
	}
	m = m.Clone()
	for i := range m.Rules {
		m.Rules[i].Path = ""
	}
	m.Holds, m.Shortenings, m.LostFiles = nil, nil, nil
	for i := range m.Trash {
		m.Trash[i].Path = ""
	}
	for i := range m.Tier {
		m.Tier[i].Path = ""
	}
	maps.DeleteFunc(m.Revoked, func(name string, _ objstore.Revocation) bool { return !strings.HasPrefix(name, "osd.") })
	return m
}

// encodeFor returns the encoding of mapFor.
func encodeFor(id pki.Identity, m *mon.SharedMap) ([]byte, error) {
	if visible := mapFor(id, m.Map); visible != m.Map {
		return json.Marshal(visible)
	}
	return m.JSON, nil
}

// Renew implements monv1.MonServer.
func (s *Server) Renew(ctx context.Context, r *monv1.RenewRequest) (*monv1.RenewReply, error) {
	id, _ := ctx.Value(callerKey{}).(pki.Identity)
	if len(r.Request) > 1<<14 {
		return nil, bad(fmt.Errorf("renew the certificate of %s: %w", id, objstore.Invalid))
	}
	cert, err := s.mon.Access.RenewCertificate(ctx, r.Request, certificateOf(ctx))
	return &monv1.RenewReply{Certificate: cert}, err
}

// Watch implements monv1.MonServer.
func (s *Server) Watch(r *monv1.WatchRequest, out grpc.ServerStreamingServer[monv1.MapReply]) error {
	id, _ := out.Context().Value(callerKey{}).(pki.Identity)
	if id.Role != pki.OSD && id.Role != pki.Mon {
		s.trackProgram(out.Context(), id, r)
	}
	if err := s.admitWatcher(out.Context(), r); err != nil {
		return err
	}
	if r.Probe {
		if _, err := s.mon.SharedMap(out.Context()); err != nil {
			return err
		}
		return out.Send(&monv1.MapReply{})
	}
	maps, err := s.mon.WatchShared(out.Context())
	if err != nil {
		return err
	}
	var heartbeat <-chan time.Time // starts after the first map
	var base *mon.SharedMap        // of the next delta
	var rested <-chan time.Time    // set while the next map must wait
	for {
		next := maps
		if rested != nil {
			next = nil
		}
		reply := &monv1.MapReply{Heartbeats: r.Heartbeats}
		select {
		case <-heartbeat:
		case <-rested:
			rested = nil
			continue
		case m, ok := <-next:
			if !ok {
				return fmt.Errorf("watch the cluster map: %w", objstore.Unavailable)
			}
			if base == nil {
				reply.Map, err = encodeFor(id, m)
			} else {
				reply.Delta, err = s.deltas.between(base, m)
			}
			if err != nil {
				return err
			}
			if base = nil; r.Deltas && id.Role.Dir() == 0 && len(m.JSON) >= minDeltaBytes {
				base = m
			}
			if pause := mapPause(len(m.JSON), len(m.Map.OSDs)); pause > 0 {
				rested = time.After(pause)
			}
		}
		if err := out.Send(reply); err != nil {
			return err
		}
		if r.Heartbeats {
			heartbeat = time.After(time.Second)
		}
	}
}

const (
	mapRate     = 100e6 // bytes per second of maps that all OSDs together process
	maxMapPause = 3 * time.Second
)

// mapPause is the least time between two maps of one watch, which skips the maps in between.
// It keeps a series of changes from crowding out the heartbeats, and is 0 in a small cluster.
func mapPause(mapBytes, osds int) time.Duration {
	return min(time.Second/mapRate*time.Duration(mapBytes*osds), maxMapPause).Truncate(100 * time.Millisecond)
}

// Session implements monv1.MonServer.
func (s *Server) Session(ctx context.Context, _ *monv1.SessionRequest) (*monv1.SessionReply, error) {
	id, err := s.mon.NewSession(ctx)
	if who, _ := ctx.Value(callerKey{}).(pki.Identity); err != nil || who.Role.Dir() == 0 {
		return &monv1.SessionReply{Id: id}, err
	}
	ca, err := s.mon.Access.CA(ctx)
	if err != nil {
		return nil, err
	}
	state, err := guard.Connection(ctx)
	if err != nil {
		return nil, err
	}
	signature, err := ca.SignSession(id, state)
	return &monv1.SessionReply{Id: id, Signature: signature}, err
}

// Boot implements monv1.MonServer.
func (s *Server) Boot(ctx context.Context, r *monv1.BootRequest) (*monv1.MapReply, error) {
	id, err := callerOSD(ctx)
	if err != nil {
		return nil, err
	}
	if int(r.Id) != id || len(r.Uuid) != 36 || r.Addr == "" || len(r.Addr) > 255 || len(r.Run) > 64 {
		return nil, bad(fmt.Errorf("boot of osd.%d by osd.%d at %q: %w", r.Id, id, r.Addr, objstore.Invalid))
	}
	m, err := s.mon.Boot(ctx, objstore.OSDInfo{ID: id, UUID: r.Uuid, Addr: r.Addr, Starts: r.Starts, Run: r.Run, Bookmark: r.Bookmark, WentBack: r.WentBack, Class: objstore.DeviceClass(r.DeviceClass)}, int(r.MapFormat))
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(m)
	return &monv1.MapReply{Map: b}, err
}

// Command implements monv1.MonServer.
func (s *Server) Command(ctx context.Context, r *monv1.CommandRequest) (*monv1.CommandReply, error) {
	if len(r.Words) > maxWords || len(r.Options) > maxWords || slices.ContainsFunc(r.Words, func(w string) bool { return len(w) > maxWord }) {
		return nil, bad(fmt.Errorf("a command of %d words: %w", len(r.Words), objstore.Invalid))
	}
	if id, _ := ctx.Value(callerKey{}).(pki.Identity); id.Role == pki.Client && !mon.IsClientCommand(r.Words, r.Options) {
		err := fmt.Errorf("%s may not call %s; this command needs an admin's credentials: %w", id, monv1.Mon_Command_FullMethodName, objstore.NotPermitted)
		s.Dropped.DropCall(ctx, guard.Role, err)
		return nil, err
	}
	actor, _ := monapi.ActorOf(ctx)
	actor.User = r.User
	answer, err := s.mon.Command(monapi.WithActor(ctx, actor), r.Words, r.Options)
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(answer)
	return &monv1.CommandReply{Answer: b}, err
}

// bad is the error of a message that says what cannot be.
func bad(err error) error { return &guard.BadMessage{Err: err} }

// toWire makes the status of a failed call. The kind stands before the text.
func toWire(err error) error {
	if err == nil {
		return nil
	}
	var kind objstore.Kind
	if errors.Is(err, context.DeadlineExceeded) && !errors.As(err, &kind) {
		err = fmt.Errorf("this monitor has no quorum (too few monitors are up; on two servers, see 'pillarbox failover'), or is too slow: %w: %w", objstore.Unavailable, err)
	}
	if errors.As(err, &kind) {
		return status.Error(codes.FailedPrecondition, hex.EncodeToString([]byte{byte(kind)})+" "+strings.ToValidUTF8(err.Error(), "?"))
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.Error(codes.Unknown, strings.ToValidUTF8(err.Error(), "?"))
}

// fromWire turns the status of a failed call back. answered says whether it is
// a monitor's answer, so that another one would not answer better.
func fromWire(err error) (_ error, answered bool) {
	st, _ := status.FromError(err)
	if st.Code() == codes.FailedPrecondition {
		code, text, _ := strings.Cut(st.Message(), " ")
		if b, derr := hex.DecodeString(code); derr == nil && len(b) == 1 {
			kind := objstore.Kind(b[0])
			return &answer{text, kind}, kind != objstore.Unavailable
		}
	}
	return fmt.Errorf("%s: %w", st.Message(), objstore.Unavailable), st.Code() == codes.Unknown
}

// answer is an error that a monitor answered with.
type answer struct {
	text string
	kind objstore.Kind
}

func (e *answer) Error() string { return e.text }
func (e *answer) Unwrap() error { return e.kind }
