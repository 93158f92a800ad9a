package osdrpc

import (
	"context"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/osd/osdrpc/osdv1"
)

// Resume implements client.Resumer.
func (c *Conn) Resume(ctx context.Context, pg uint32, vols []objstore.VolumeID) ([]objstore.VolumeID, error) {
	m, err := c.osd().Resume(ctx, &osdv1.ResumeRequest{Pg: pg, Volumes: numbers[uint32](vols)})
	if err != nil {
		return nil, c.fail(ctx, err)
	}
	return numbers[objstore.VolumeID](m.GetConflicts()), nil
}

// Resume implements the service. It grants nothing before the next Hold, so a restricted client
// may send it too.
func (o *osdService) Resume(ctx context.Context, m *osdv1.ResumeRequest) (*osdv1.ResumeResponse, error) {
	var d decoder
	vols := d.volumes(m.GetVolumes())
	if d.err != nil {
		return nil, d.err
	}
	r, ok := o.s.backend.(client.Resumer)
	if !ok {
		return nil, fmt.Errorf("resume a session: %w", objstore.Unsupported)
	}
	conflicts, err := r.Resume(ctx, m.GetPg(), vols)
	return &osdv1.ResumeResponse{Conflicts: numbers[uint32](conflicts)}, err
}
