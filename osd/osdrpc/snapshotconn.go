package osdrpc

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"pillarbox/internal/core/bodycopy"
	"pillarbox/objstore"
	"pillarbox/osd/engine"
	"pillarbox/osd/internal/pace"
	"pillarbox/osd/osdrpc/osdv1"
	"pillarbox/osd/replica"
	"pillarbox/osd/transfer"
)

// OpenSnapshot implements osd.Peers.
func (c *Conns) OpenSnapshot(ctx context.Context, from int, pg uint32) (transfer.Planner, error) {
	conn, err := c.conn(from)
	if err != nil {
		return nil, err
	}
	return conn.OpenSnapshot(ctx, pg)
}

// remoteSnapshot is a snapshot on another OSD. A failed call ends it, except for pace.ErrBusy.
type remoteSnapshot struct {
	c      *Conn
	stream grpc.BidiStreamingClient[osdv1.SnapshotRequest, osdv1.SnapshotResponse]
	cancel context.CancelFunc
	head   replica.GroupHead

	urgent bool // as of the latest response
}

// OpenSnapshot opens a snapshot of a group that the OSD leads; see osd.Peers.
func (c *Conn) OpenSnapshot(ctx context.Context, pg uint32) (transfer.Planner, error) {
	return c.openSnapshot(ctx, pg, osdv1.NewPeerClient(c.bulk))
}

// OpenState opens a snapshot for a follower; see osd.OSD.OpenState.
func (c *Conn) OpenState(ctx context.Context, pg uint32) (transfer.Snapshot, error) {
	return c.openSnapshot(sendSplits(ctx), pg, osdv1.NewFollowerClient(c.bulk))
}

// snapshotClient is a service that serves snapshots.
type snapshotClient interface {
	Snapshot(context.Context, ...grpc.CallOption) (grpc.BidiStreamingClient[osdv1.SnapshotRequest, osdv1.SnapshotResponse], error)
}

func (c *Conn) openSnapshot(ctx context.Context, pg uint32, service snapshotClient) (transfer.Planner, error) {
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s := &remoteSnapshot{c: c, cancel: cancel}
	if err := s.open(ctx, life, pg, service); err != nil {
		cancel()
		return nil, err
	}
	return s, nil
}

func (s *remoteSnapshot) open(ctx, life context.Context, pg uint32, service snapshotClient) (err error) {
	defer context.AfterFunc(ctx, s.cancel)()
	if s.stream, err = service.Snapshot(life); err != nil {
		return s.c.fail(ctx, err)
	}
	resp, err := s.call(ctx, &osdv1.SnapshotRequest{Request: &osdv1.SnapshotRequest_Open{Open: &osdv1.GroupRequest{Pg: pg}}})
	if err != nil {
		return err
	}
	var d decoder
	head := d.head(resp.GetHead())
	if d.err != nil {
		return s.c.bad("a snapshot without a valid head")
	}
	s.head = head
	return nil
}

func (s *remoteSnapshot) call(ctx context.Context, req *osdv1.SnapshotRequest) (*osdv1.SnapshotResponse, error) {
	defer context.AfterFunc(ctx, s.cancel)()
	req.Repeats = pace.Repeats(ctx)
	if err := s.stream.Send(req); err != nil && !errors.Is(err, io.EOF) { // after EOF, Recv returns the cause
		return nil, s.c.fail(ctx, err)
	}
	resp, err := s.stream.Recv()
	if err == nil {
		s.urgent = resp.GetUrgent()
	} else if len(s.stream.Trailer().Get(postponedKey)) > 0 {
		return nil, replica.ErrPostponed
	}
	if resp.GetBusy() {
		return nil, pace.ErrBusy
	}
	return resp, s.c.fail(ctx, err)
}

func (s *remoteSnapshot) Head() replica.GroupHead { return s.head }

func (s *remoteSnapshot) Close() { s.cancel() }

func (s *remoteSnapshot) VolumeSums(ctx context.Context, from objstore.VolumeID) ([]engine.VolumeSum, bool, error) {
	resp, err := s.call(ctx, &osdv1.SnapshotRequest{Request: &osdv1.SnapshotRequest_SumsFrom{SumsFrom: uint32(from)}})
	if err != nil {
		return nil, false, err
	}
	sums := make([]engine.VolumeSum, len(resp.GetSums()))
	for i, v := range resp.GetSums() {
		if len(v.GetSum()) != len(sums[i].Sum) {
			return nil, false, s.c.bad("a volume digest of %d bytes", len(v.GetSum()))
		}
		sums[i] = engine.VolumeSum{Volume: objstore.VolumeID(v.GetVolume()), Sum: [32]byte(v.GetSum())}
	}
	return sums, resp.GetMore(), nil
}

func (s *remoteSnapshot) Ranges(ctx context.Context, after, last []byte) ([]transfer.ItemRange, error) {
	resp, err := s.call(ctx, &osdv1.SnapshotRequest{Request: &osdv1.SnapshotRequest_Ranges{Ranges: &osdv1.ItemBounds{After: after, Last: last}}})
	if err != nil {
		return nil, err
	}
	ranges := make([]transfer.ItemRange, len(resp.GetRanges()))
	for i, r := range resp.GetRanges() {
		if len(r.GetSum()) != len(ranges[i].Sum) || len(r.GetLast()) > maxKey {
			return nil, s.c.bad("a range with a digest of %d bytes and a key of %d", len(r.GetSum()), len(r.GetLast()))
		}
		ranges[i] = transfer.ItemRange{Last: r.GetLast(), Sum: [32]byte(r.GetSum())}
	}
	return ranges, nil
}

func (s *remoteSnapshot) Items(ctx context.Context, after, last []byte) ([]engine.Item, bool, error) {
	resp, err := s.call(ctx, &osdv1.SnapshotRequest{Request: &osdv1.SnapshotRequest_Items{Items: &osdv1.ItemBounds{After: after, Last: last}}})
	if err != nil {
		return nil, false, err
	}
	items := make([]engine.Item, len(resp.GetItems()))
	for i, it := range resp.GetItems() {
		if len(it.GetKey()) > maxKey {
			return nil, false, s.c.bad("a key of %d bytes", len(it.GetKey()))
		}
		items[i] = engine.Item{Key: it.GetKey(), Value: it.GetValue()}
	}
	return items, resp.GetMore(), nil
}

func (s *remoteSnapshot) Bodies(ctx context.Context, ids []objstore.ChunkID) ([][]byte, error) {
	resp, err := s.call(ctx, &osdv1.SnapshotRequest{Request: &osdv1.SnapshotRequest_Bodies{Bodies: &osdv1.ChunkList{Ids: chunksToWire(ids)}}})
	if err == nil && len(ids) > 0 && len(resp.GetBodies()) == 0 {
		return nil, fmt.Errorf("chunk %v is damaged, and %w", ids[0], bodycopy.ErrLost)
	}
	return resp.GetBodies(), err
}
