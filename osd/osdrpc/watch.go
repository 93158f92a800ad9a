package osdrpc

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/locks"
	"pillarbox/osd/osdrpc/osdv1"
)

// leaseKey is where a call's metadata names the lease it is made under.
const leaseKey = "pillarbox-lease"

func sendLease(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return invoke(sendPace(nameLease(ctx)), method, req, reply, cc, opts...)
}

func nameLease(ctx context.Context) context.Context {
	if l, ok := objstore.LeaseOf(ctx); ok {
		ctx = metadata.AppendToOutgoingContext(ctx, leaseKey, fmt.Sprintf("%x.%x.%x", l.Session, l.Stream, l.Turn))
	}
	return sendPeek(sendSplits(ctx))
}

// receiveLease puts the lease that the metadata names into ctx. Invalid; Unavailable: who
// is bound to a directory names one that is not his, or not any more.
func (s *Server) receiveLease(ctx context.Context) (context.Context, error) {
	ctx, err := receiveSplits(receivePeek(nameClient(ctx)))
	if err != nil {
		return nil, err
	}
	md, _ := metadata.FromIncomingContext(ctx)
	v := md.Get(leaseKey)
	if len(v) == 0 {
		return ctx, nil
	}
	var l objstore.Lease
	parts := strings.Split(v[0], ".")
	for i, to := range []*uint64{&l.Session, &l.Stream, &l.Turn} {
		if i < len(parts) && err == nil {
			*to, err = strconv.ParseUint(parts[i], 16, 64)
		}
	}
	if err != nil || len(parts) != 3 || len(v) > 1 {
		return nil, fmt.Errorf("lease %q: %w", v, objstore.Invalid)
	}
	if state, bound := boundCaller(ctx); bound {
		if err := s.streams.check(l, state.PeerCertificates[0]); err != nil {
			return nil, err
		}
	}
	return objstore.WithLease(ctx, l), nil
}

func (d *decoder) volumes(list []uint32) (vols []objstore.VolumeID) {
	return bounded(d, "volumes", list, maxHeld, d.volume)
}

// Hold implements client.Watchable.
func (c *Conn) Hold(ctx context.Context, pg uint32, vols []objstore.VolumeID, held []locks.Held) (known bool, err error) {
	req := &osdv1.HoldRequest{Pg: pg, Locks: heldToWire(held)}
	if len(vols) > maxHeld { // it would not hear of changes in those left out
		return false, fmt.Errorf("hold %d volumes of placement group %d: %w", len(vols), pg, objstore.Invalid)
	}
	req.Volumes = numbers[uint32](vols)
	m, err := c.osd().Hold(ctx, req)
	return m.GetKnown(), c.fail(ctx, err)
}

// Forget implements client.Watchable.
func (c *Conn) Forget(ctx context.Context, pg uint32, vols []objstore.VolumeID) error {
	for part := range slices.Chunk(vols, maxHeld) {
		if _, err := c.osd().Forget(ctx, &osdv1.ForgetRequest{Pg: pg, Volumes: numbers[uint32](part)}); err != nil {
			return c.fail(ctx, err)
		}
	}
	return nil
}

// Watch implements client.Watchable.
func (c *Conn) Watch(ctx context.Context, session uint64, w client.Watching) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.osd().Watch(ctx)
	if err != nil {
		return c.fail(ctx, err)
	}
	var sending sync.Mutex // gRPC takes one message at a time
	send := func(m *osdv1.FromWatcher) {
		sending.Lock()
		defer sending.Unlock()
		stream.Send(m) // receiving tells what is wrong
	}
	opened := time.Now()
	send(&osdv1.FromWatcher{Session: session, Signature: c.signature, ShortLease: w.Renew != nil})
	m, err := stream.Recv()
	if err != nil {
		return c.fail(ctx, err)
	}
	lease := newRenewals(opened, m, w)
	w.Begun(m.GetStream())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		lease.run(ctx, send)
		cancel()
	}()
	defer func() { cancel(); <-ended }()
	bye := context.AfterFunc(w.End, func() { send(&osdv1.FromWatcher{Bye: true}) })
	defer bye()
	if w.Handover != nil {
		defer context.AfterFunc(w.Handover, func() { send(&osdv1.FromWatcher{Handover: true}) })()
	}
	for {
		m, err := stream.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil && lease.left() <= 0 {
			return &NoAnswer{OSD: c.id, Err: errNotRenewed}
		}
		if err != nil {
			return c.fail(ctx, err)
		}
		if pgs := m.GetLost(); len(pgs) > 0 { // first, because the renewal does not cover them
			w.Lost(pgs)
		}
		if m.GetBeat() != 0 {
			lease.renew(m)
		}
		if pgs := m.GetLeads(); len(pgs) > 0 && w.Leads != nil {
			w.Leads(pgs)
		}
		if p := m.GetPush(); p != nil {
			var d decoder
			push := d.push(p)
			if d.err != nil {
				return c.bad("%v", d.err)
			}
			if push.Recall {
				w.Recall(push.Volume, push.Seq, func(held []locks.Held) {
					send(&osdv1.FromWatcher{Ack: &osdv1.Ack{Seq: push.Seq, Locks: heldToWire(held)}})
				})
				continue
			}
			w.Push(push, func(a objstore.Ack) {
				if push.Notice {
					return
				}
				send(&osdv1.FromWatcher{Ack: &osdv1.Ack{Seq: push.Seq, Busy: numbers[uint64](a.Busy), Releasing: a.Releasing}})
			})
		}
	}
}

// Hold implements the service.
func (o *osdService) Hold(ctx context.Context, m *osdv1.HoldRequest) (*osdv1.HoldResponse, error) {
	var d decoder
	vols, held := d.volumes(m.GetVolumes()), d.held(m.GetLocks())
	if d.err != nil {
		return nil, d.err
	}
	known, err := o.of(ctx).Hold(ctx, m.GetPg(), vols, held)
	return &osdv1.HoldResponse{Known: known}, err
}

// Forget implements the service.
func (o *osdService) Forget(ctx context.Context, m *osdv1.ForgetRequest) (*osdv1.Done, error) {
	var d decoder
	vols := d.volumes(m.GetVolumes())
	if d.err != nil {
		return nil, d.err
	}
	return &osdv1.Done{}, o.of(ctx).Forget(ctx, m.GetPg(), vols)
}

// Watch serves one client's stream.
func (o *osdService) Watch(stream grpc.BidiStreamingServer[osdv1.FromWatcher, osdv1.ToWatcher]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	state, bound := boundCaller(ctx)
	if bound {
		if err := pki.CheckSession(first.GetSession(), state, first.GetSignature()); err != nil {
			return fmt.Errorf("%w: %w", err, objstore.NotPermitted)
		}
	}
	see := o.of(ctx)
	sub, err := see.Subscribe(first.GetSession())
	if err != nil {
		return err
	}
	defer func() {
		if len(state.PeerCertificates) > 0 && o.s.Gate.Check(state.PeerCertificates[0]) != nil {
			sub.Evict()
		}
	}()
	if _, name, err := caller(ctx); err == nil {
		sub.SetClient(name)
	}
	greeting := &osdv1.ToWatcher{Stream: sub.ID()}
	if first.GetShortLease() {
		greeting.ValidNs = int64(sub.ShortenLease())
	}
	if bound {
		defer o.s.streams.begin(sub.ID(), ownStream{first.GetSession(), state.PeerCertificates[0]})()
	}
	go func() { // ends when this returns, which ends the stream
		for {
			m, err := stream.Recv()
			if err != nil {
				cancel(err)
				return
			}
			if m.GetHandover() {
				sub.LengthenLease()
				cancel(nil)
				return
			}
			if m.GetBye() {
				sub.Close()
				continue
			}
			if n := m.GetBeat(); n > 0 {
				sub.Heard(n)
			}
			if a := m.GetAck(); a != nil {
				var d decoder
				ack, held := objstore.Ack{Seq: a.GetSeq(), Busy: d.inos(a.GetBusy(), maxList), Releasing: a.GetReleasing()}, d.held(a.GetLocks())
				if d.err != nil {
					cancel(d.err)
					return
				}
				sub.Ack(ack, held...)
			}
		}
	}()
	if err := stream.Send(greeting); err != nil {
		return err
	}
	for {
		list, err := sub.Next(ctx)
		for _, p := range list {
			m := &osdv1.ToWatcher{Beat: p.Beat, Lost: p.Lost, ValidNs: int64(p.Valid), Leads: p.Leads}
			if t, ok := see.(*subtree); ok && p.Push != nil && err == nil {
				p.Push, err = t.shown(ctx, p.Push)
			}
			if p.Push != nil {
				m.Push = pushToWire(p.Push)
			}
			if err == nil {
				err = stream.Send(m)
			}
		}
		if err != nil {
			return err
		}
	}
}

func pushToWire(p *objstore.Push) *osdv1.Push {
	m := &osdv1.Push{Seq: p.Seq, Volume: uint32(p.Volume), Index: p.Index, Recall: p.Recall, Notice: p.Notice}
	for i := range p.Attrs {
		m.Attrs = append(m.Attrs, attrToWire(&p.Attrs[i]))
	}
	for _, e := range p.Events {
		m.Events = append(m.Events, &osdv1.Event{
			Kind: uint32(e.Kind), Ino: uint64(e.Ino), Type: e.Type, Dir: uint64(e.Dir), Name: []byte(e.Name),
			NewDir: uint64(e.NewDir), NewName: []byte(e.NewName),
		})
	}
	return m
}

func (d *decoder) push(m *osdv1.Push) objstore.Push {
	p := objstore.Push{Seq: m.GetSeq(), Volume: d.volume(m.GetVolume()), Index: m.GetIndex(), Recall: m.GetRecall(), Notice: m.GetNotice()}
	if !d.list("events", len(m.GetEvents()), maxList) || !d.list("attributes", len(m.GetAttrs()), maxList) {
		return p
	}
	p.Attrs = each(m.GetAttrs(), attrFromWire)
	for _, e := range m.GetEvents() {
		if k := e.GetKind(); k == 0 || k > uint32(objstore.Purged) {
			d.fail(objstore.Unsupported, "event of kind %d", k)
			return p
		}
		p.Events = append(p.Events, objstore.Event{
			Kind: objstore.EventKind(e.GetKind()), Ino: objstore.Ino(e.GetIno()), Type: e.GetType(), Dir: objstore.Ino(e.GetDir()),
			Name: d.name(e.GetName()), NewDir: objstore.Ino(e.GetNewDir()), NewName: d.name(e.GetNewName()),
		})
	}
	return p
}
