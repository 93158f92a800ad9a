package osdrpc

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"pillarbox/internal/core/bodycopy"
	"pillarbox/objstore"
	"pillarbox/osd"
	"pillarbox/osd/internal/pace"
	"pillarbox/osd/osdrpc/osdv1"
	"pillarbox/osd/replica"
	"pillarbox/osd/transfer"
)

type snapshotStream = grpc.BidiStreamingServer[osdv1.SnapshotRequest, osdv1.SnapshotResponse]

// Snapshot serves a snapshot to another OSD.
func (p *peerService) Snapshot(stream snapshotStream) error {
	err := serveSnapshot(stream.Context(), stream, func(ctx context.Context, pg uint32) (transfer.Snapshot, error) {
		return p.s.backend.OpenSnapshot(ctx, pg)
	})
	if errors.Is(err, replica.ErrPostponed) {
		stream.SetTrailer(metadata.Pairs(postponedKey, "1"))
	}
	return err
}

type followerService struct {
	osdv1.UnimplementedFollowerServer
	s *Server
}

// Snapshot serves a snapshot to a client that follows the cluster.
func (f *followerService) Snapshot(stream snapshotStream) error {
	ctx, err := receiveSplits(stream.Context())
	if err != nil {
		return err
	}
	return serveSnapshot(ctx, stream, f.s.backend.OpenState)
}

// serveSnapshot serves one snapshot until the caller ends the stream.
func serveSnapshot(ctx context.Context, stream snapshotStream, open func(context.Context, uint32) (transfer.Snapshot, error)) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	if req.GetOpen() == nil {
		return fmt.Errorf("the first request must open a snapshot: %w", objstore.Invalid)
	}
	snap, err := open(ctx, req.GetOpen().GetPg())
	if err != nil {
		return err
	}
	defer snap.Close()
	resp := &osdv1.SnapshotResponse{Head: headToWire(snap.Head())}
	for {
		if planner, ok := snap.(transfer.Planner); ok {
			resp.Urgent = planner.Urgent()
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
		if req, err = stream.Recv(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if resp, err = answerSnapshot(pace.WithRepeat(ctx, req.GetRepeats()), snap, req); errors.Is(err, pace.ErrBusy) {
			resp = &osdv1.SnapshotResponse{Busy: true}
		} else if err != nil {
			return err
		}
	}
}

func answerSnapshot(ctx context.Context, snap transfer.Snapshot, req *osdv1.SnapshotRequest) (*osdv1.SnapshotResponse, error) {
	var d decoder
	key := func(b []byte) []byte { return d.bytes("key", b, maxKey, objstore.Invalid) }
	resp := &osdv1.SnapshotResponse{}
	switch r := req.GetRequest().(type) {
	case *osdv1.SnapshotRequest_SumsFrom:
		sums, more, err := snap.VolumeSums(ctx, objstore.VolumeID(r.SumsFrom))
		for _, s := range sums {
			resp.Sums = append(resp.Sums, &osdv1.VolumeSum{Volume: uint32(s.Volume), Sum: s.Sum[:]})
		}
		resp.More = more
		return resp, err
	case *osdv1.SnapshotRequest_Ranges:
		after, last := key(r.Ranges.GetAfter()), key(r.Ranges.GetLast())
		if d.err != nil {
			return nil, d.err
		}
		ranges, err := snap.Ranges(ctx, after, last)
		for _, r := range ranges {
			resp.Ranges = append(resp.Ranges, &osdv1.ItemRange{Last: r.Last, Sum: r.Sum[:]})
		}
		return resp, err
	case *osdv1.SnapshotRequest_Items:
		after, last := key(r.Items.GetAfter()), key(r.Items.GetLast())
		if d.err != nil {
			return nil, d.err
		}
		items, more, err := snap.Items(ctx, after, last)
		for _, it := range items {
			resp.Items = append(resp.Items, &osdv1.Item{Key: it.Key, Value: it.Value})
		}
		resp.More = more
		return resp, err
	case *osdv1.SnapshotRequest_Bodies:
		ids := d.chunks(r.Bodies.GetIds(), osd.MaxChunkList)
		if d.err != nil {
			return nil, d.err
		}
		bodies, err := snap.Bodies(ctx, ids)
		if errors.Is(err, bodycopy.ErrLost) { // the caller takes a response without bodies for that error
			return resp, nil
		}
		resp.Bodies = bodies
		return resp, err
	}
	return answerPlanner(ctx, snap, req)
}
