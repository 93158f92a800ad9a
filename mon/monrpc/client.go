package monrpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"pillarbox/internal/core/dialhook"
	"pillarbox/internal/core/wait"
	"pillarbox/mon/monapi"
	"pillarbox/mon/monrpc/delta"
	"pillarbox/mon/monrpc/monv1"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// Client is the monitors. Its methods may be called from any goroutine.
type Client struct {
	log *slog.Logger
	tls *tls.Config

	created time.Time // see withRun

	told    atomic.Uint64                   // see Told
	program atomic.Pointer[monv1.Program]   // see Describe
	osd     atomic.Pointer[int]             // set by Boot
	source  atomic.Pointer[func() []string] // see SetAddressSource

	keys keyReport

	replaced atomic.Pointer[grpc.ClientConn] // closed by switchTo

	mu     sync.Mutex
	addrs  []string
	fenced []string         // removed from addrs after a failover
	conn   *grpc.ClientConn // to addrs[0]; nil: none
}

// NewClient makes a client of the monitors at some addresses.
func NewClient(addrs []string, cfg *tls.Config, log *slog.Logger) (*Client, error) {
	if len(addrs) == 0 {
		return nil, fmt.Errorf("no monitor address is configured: %w", objstore.Invalid)
	}
	addrs = slices.Clone(addrs)
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	return &Client{log: log, tls: pki.Expect(cfg, pki.Mon), addrs: addrs, created: time.Now()}, nil
}

// SetMap takes the monitors' addresses from a newer map.
func (c *Client) SetMap(m *objstore.Map) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, mon := range m.Mons {
		if mon.Addr != "" && !slices.Contains(c.addrs, mon.Addr) {
			c.addrs = append(c.addrs, mon.Addr)
		}
	}
	// The fenced server may have failed over too. Its maps must not mix with these.
	if len(m.FencedOSDs()) > 0 && len(m.Mons) > 0 {
		current := c.addrs[0]
		c.addrs = slices.DeleteFunc(c.addrs, func(addr string) bool {
			fenced := !slices.ContainsFunc(m.Mons, func(mon objstore.MonInfo) bool { return mon.Addr == addr || mon.Addr == "" })
			if fenced {
				c.fenced = append(c.fenced, addr)
			}
			return fenced
		})
		if c.conn != nil && c.addrs[0] != current {
			c.conn.Close()
			c.conn = nil
		}
	}
}

// Close ends the connection.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		return nil
	}
	err := c.conn.Close()
	c.conn = nil
	return err
}

func dial(addr string, cfg *tls.Config) (*grpc.ClientConn, error) {
	opts := []grpc.DialOption{
		grpc.WithTransportCredentials(credentials.NewTLS(cfg)),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage)),
		grpc.WithStaticStreamWindowSize(clientWindow), grpc.WithStaticConnWindowSize(clientWindow), // see NewServer
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: silence, PermitWithoutStream: true}),
	}
	if dialhook.Dial == nil { // a simulation must not depend on the real host name
		opts = append(opts, grpc.WithUserAgent(userAgent()))
	} else {
		opts = append(opts, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return dialhook.Dial(ctx, cfg, addr)
		}))
	}
	return grpc.NewClient("passthrough:///"+addr, opts...)
}

// current is the monitor that is asked now.
func (c *Client) current() (monv1.MonClient, *grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		conn, err := dial(c.addrs[0], c.tls)
		if err != nil {
			return nil, nil, fmt.Errorf("monitor at %s: %w", c.addrs[0], err)
		}
		c.conn = conn
	}
	return monv1.NewMonClient(c.conn), c.conn, nil
}

// next goes to the next monitor, if that has not happened since.
func (c *Client) next(failed *grpc.ClientConn) {
	c.findMoved()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != failed {
		return
	}
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
	c.addrs = append(c.addrs[1:], c.addrs[0])
}

const (
	attemptTime = 5 * time.Second  // how long one monitor has to answer
	patience    = 10 * time.Second // how long monitors that are just being started are waited for
)

// call asks one monitor after the other until one answers, or each was asked
// twice. Where nothing at all listens it goes on for a while: a script that starts a
// monitor gives it commands at once.
func (c *Client) call(ctx context.Context, what string, fn func(context.Context, monv1.MonClient) error) error {
	c.mu.Lock()
	rounds := 2 * len(c.addrs)
	c.mu.Unlock()
	var last, told error
	states := map[string]string{}
	for i, began := 0, time.Now(); i < rounds || told == nil && time.Since(began) < patience; i++ {
		mc, conn, err := c.current()
		if err == nil {
			attempt, cancel := context.WithTimeout(ctx, attemptTime)
			err = fn(attempt, mc)
			cancel()
			if err == nil {
				return nil
			}
			var answered bool
			if err, answered = fromWire(err); answered {
				return err
			}
			if errors.As(err, new(*answer)) {
				told = err
			}
			states[strings.TrimPrefix(conn.Target(), "passthrough:///")] = stateOf(err)
		}
		last = err
		c.next(conn)
		if ctx.Err() != nil {
			break
		}
		if i%2 == 1 {
			pause(ctx, 200*time.Millisecond)
		}
	}
	if told != nil { // says more than that another is not there
		last = told
	}
	if len(states) > 0 && (told == nil || stateOf(told) == withoutQuorum) {
		return &awayError{states, last}
	}
	return fmt.Errorf("%s: %w: %w", what, ErrAway, last)
}

// ErrAway says that no monitor gave an answer, not that one refused.
var ErrAway = errors.New("no monitor is reachable")

func pause(ctx context.Context, d time.Duration) {
	_ = wait.Sleep(ctx, d) // the callers check ctx
}

// Map is the cluster map.
func (c *Client) Map(ctx context.Context) (m *objstore.Map, err error) {
	err = c.call(ctx, "get the cluster map", func(ctx context.Context, mc monv1.MonClient) error {
		w, err := mc.Watch(ctx, &monv1.WatchRequest{MapFormat: objstore.MapFormat})
		if err != nil {
			return err
		}
		r, err := w.Recv()
		if err != nil {
			return err
		}
		m, err = objstore.ParseMap(r.Map)
		return err
	})
	return m, err
}

// Told is the epoch of the map that the monitors sent last to Watch. It may be older than one
// that they sent before: then they have forgotten that one.
func (c *Client) Told() uint64 { return c.told.Load() }

// Watch calls fn with the map and each newer one, until ctx ends, going from
// monitor to monitor as need be. Meanwhile the monitors can read this process's clock.
func (c *Client) Watch(ctx context.Context, fn func(*objstore.Map)) {
	clock := clockSharer{client: c, stop: map[string]context.CancelFunc{}}
	defer clock.running.Wait()
	epoch, told, refused := uint64(0), false, false
	for ctx.Err() == nil {
		mc, conn, err := c.current()
		if err == nil {
			err = c.follow(ctx, mc, &epoch, func(m *objstore.Map) {
				told, refused = false, false
				clock.setMap(ctx, m)
				fn(m)
			})
		}
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errKeysChanged) || conn != nil && conn == c.replaced.Load() {
			continue
		}
		reason, _ := fromWire(err)
		if errors.Is(reason, objstore.NotPermitted) && !refused {
			c.log.Error("the monitors reject this process", "err", reason)
			told, refused = true, true
		}
		if !told { // else it would be said five times a second for as long as none answers
			c.log.Warn("lost the monitor; trying the next", "err", err)
			told = true
		}
		c.next(conn)
		if !refused {
			c.search(ctx)
		}
		pause(ctx, retryDelay(reason))
	}
}

// retryDelay is long after a refusal, which only new credentials can end.
func retryDelay(err error) time.Duration {
	if errors.Is(err, objstore.NotPermitted) {
		return 5 * time.Second
	}
	return 200 * time.Millisecond
}

func (c *Client) follow(ctx context.Context, mc monv1.MonClient, epoch *uint64, fn func(*objstore.Map)) error {
	// gRPC's own pings need 14 seconds to notice a dead host, and a dial needs 20.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(silence, func() { cancel(errSilent) })
	defer watchdog.Stop()
	w, err := mc.Watch(c.keys.attach(c.withRun(ctx), cancel), &monv1.WatchRequest{MapFormat: objstore.MapFormat, Program: c.program.Load(), Heartbeats: true, Deltas: true})
	var previous []byte
	stopSearch := func() {}
	for err == nil {
		var r *monv1.MapReply
		r, err = w.Recv()
		if stopSearch(); err != nil {
			break
		}
		watchdog.Stop()
		if len(r.Delta) > 0 {
			r.Map, err = delta.Apply(previous, r.Delta, maxMessage)
		}
		if len(r.Map) > 0 {
			previous, err = r.Map, c.deliver(r.Map, epoch, fn)
		}
		if r.Heartbeats {
			watchdog.Reset(silence)
			stopSearch = c.searchAfter(ctx, overdue)
		}
	}
	return cmp.Or(context.Cause(ctx), err)
}

var errSilent = errors.New("the monitor does not respond")

// deliver calls fn if a map is newer than epoch.
func (c *Client) deliver(encoded []byte, epoch *uint64, fn func(*objstore.Map)) error {
	m, err := objstore.ParseMap(encoded)
	if err != nil {
		return err
	}
	c.told.Store(m.Epoch)
	if m.Epoch > *epoch {
		*epoch = m.Epoch
		c.SetMap(m)
		fn(m)
	}
	return nil
}

// NewSession begins a session. signature tells OSDs whose it is, where they want to know.
func (c *Client) NewSession(ctx context.Context) (id uint64, signature []byte, err error) {
	err = c.call(ctx, "begin a session", func(ctx context.Context, mc monv1.MonClient) error {
		r, err := mc.Session(ctx, &monv1.SessionRequest{})
		id, signature = r.GetId(), r.GetSignature()
		return err
	})
	return id, signature, err
}

// Renew makes a certificate of a request, like the one that the client shows.
func (c *Client) Renew(ctx context.Context, request []byte) (cert []byte, err error) {
	err = c.call(ctx, "renew the certificate", func(ctx context.Context, mc monv1.MonClient) error {
		r, err := mc.Renew(ctx, &monv1.RenewRequest{Request: request})
		cert = r.GetCertificate()
		return err
	})
	return cert, err
}

// Boot says that an OSD is up at an address, and returns the map that says so.
func (c *Client) Boot(ctx context.Context, o objstore.OSDInfo) (m *objstore.Map, err error) {
	c.osd.Store(&o.ID)
	err = c.call(ctx, "announce the OSD", func(ctx context.Context, mc monv1.MonClient) error {
		r, err := mc.Boot(ctx, &monv1.BootRequest{Id: int32(o.ID), Uuid: o.UUID, Addr: o.Addr, Starts: o.Starts, Run: o.Run, Bookmark: o.Bookmark, WentBack: o.WentBack, DeviceClass: string(o.Class), MapFormat: objstore.MapFormat})
		if err == nil {
			m, err = objstore.ParseMap(r.Map)
		}
		return err
	})
	return m, err
}

// Command gives a command; the answer is decoded into answer unless that is nil.
func (c *Client) Command(ctx context.Context, words []string, options map[string]string, answer any) error {
	return c.call(ctx, "send a command", func(ctx context.Context, mc monv1.MonClient) error {
		actor, _ := monapi.ActorOf(ctx)
		r, err := mc.Command(ctx, &monv1.CommandRequest{Words: words, Options: options, User: clip(actor.User)})
		if err != nil || answer == nil {
			return err
		}
		return json.Unmarshal(r.Answer, answer)
	})
}

// joinTries is how often the monitors are asked to let somebody join.
const joinTries = 15

// Joined is what a token was traded for.
type Joined struct {
	Identity    pki.Identity
	OSD         int
	Credentials *pki.Credentials
	Map         *objstore.Map
	Initial     string // of a monitor: for mon.Peer
}

// Join trades a token for credentials. o says where an OSD stands, peerAddr where
// a monitor hears the others.
func Join(ctx context.Context, t pki.Token, o objstore.OSDInfo, peerAddr string) (*Joined, error) {
	key, request, err := pki.Request()
	if err != nil {
		return nil, err
	}
	var last error
	// A cluster that has just changed takes no new monitor for some seconds.
	for i := 0; i < len(t.Addrs) || i < joinTries; i++ {
		if i >= len(t.Addrs) {
			pause(ctx, time.Second)
		}
		if ctx.Err() != nil {
			break
		}
		addr := t.Addrs[i%len(t.Addrs)]
		conn, err := dial(addr, pki.ExpectCA(t.Fingerprint))
		if err != nil {
			last = err
			continue
		}
		attempt, cancel := joinContext(ctx, conn)
		r, err := monv1.NewMonClient(conn).Join(attempt, &monv1.JoinRequest{
			Secret: t.Secret, Request: request, Uuid: o.UUID, Host: o.Host, Rack: o.Rack, Weight: o.Weight, Witness: o.Witness, PeerUrl: peerAddr,
			MapFormat: objstore.MapFormat,
		})
		cancel()
		conn.Close()
		if err != nil {
			var answered bool
			if last, answered = fromWire(err); answered {
				return nil, fmt.Errorf("join: %w", last)
			}
			continue
		}
		if got, err := pki.Fingerprint(r.Ca); err != nil || got != t.Fingerprint {
			return nil, fmt.Errorf("join: the response has a different certificate authority than the token: %w", objstore.NotPermitted)
		}
		m, err := objstore.ParseMap(r.Map)
		if err != nil {
			return nil, fmt.Errorf("join: %w", err)
		}
		return &Joined{
			Identity: pki.Identity{Role: pki.Role(r.Role), Name: r.Name}, OSD: int(r.Osd), Map: m, Initial: r.InitialCluster,
			Credentials: &pki.Credentials{CA: r.Ca, Cert: r.Certificate, Key: key},
		}, nil
	}
	if last != nil && isAway(last) {
		return nil, fmt.Errorf("join: %w: %w", ErrAway, last)
	}
	return nil, fmt.Errorf("join: no monitor accepted the request: %w", last)
}
