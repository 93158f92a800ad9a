package osdrpc

import (
	"context"
	"time"

	"pillarbox/osd/osdrpc/osdv1"
	"pillarbox/osd/scrub"
)

// adminServer is what admins ask. Errors are encoded by the server's guard.
type adminServer struct {
	osdv1.UnimplementedAdminServer
	s *Server
}

func (a *adminServer) Scrub(ctx context.Context, req *osdv1.ScrubRequest) (*osdv1.Scrubbed, error) {
	var s scrub.Result
	var err error
	switch {
	case req.GetResume():
		s, err = a.s.backend.ResumeScrub(ctx)
	case len(req.GetGroups()) > 0:
		s, err = a.s.backend.ScrubGroups(ctx, req.GetGroups())
	default:
		s, err = a.s.backend.Scrub(ctx)
	}
	if err != nil {
		return nil, err
	}
	m := &osdv1.Scrubbed{Ended: s.Ended.Unix(), Chunks: uint64(s.Chunks), Healed: uint64(s.Healed), Bad: uint64(s.Bad), Groups: uint64(s.Groups), Skipped: s.Skipped, Inconsistent: s.Inconsistent}
	m.FilesChecked = s.FilesChecked
	for _, d := range s.Replicas {
		m.Replicas = append(m.Replicas, &osdv1.Differing{Pg: d.PG, What: []byte(d.What), Replaced: d.Replaced})
	}
	return m, nil
}

// Scrub has the OSD compare replicas, read all its chunks and heal what is damaged, and
// waits for it. NotPermitted: the caller is no admin.
func (c *Conn) Scrub(ctx context.Context) (scrub.Result, error) {
	return c.scrub(ctx, &osdv1.ScrubRequest{})
}

// ResumeScrub is Scrub, but continues an unfinished scrub if there is one.
func (c *Conn) ResumeScrub(ctx context.Context) (scrub.Result, error) {
	return c.scrub(ctx, &osdv1.ScrubRequest{Resume: true})
}

// ScrubGroups is osd.OSD.ScrubGroups.
func (c *Conn) ScrubGroups(ctx context.Context, pgs []uint32) (scrub.Result, error) {
	return c.scrub(ctx, &osdv1.ScrubRequest{Groups: pgs})
}

func (c *Conn) scrub(ctx context.Context, req *osdv1.ScrubRequest) (scrub.Result, error) {
	m, err := osdv1.NewAdminClient(c.short).Scrub(ctx, req)
	if err != nil {
		return scrub.Result{}, c.fail(ctx, err)
	}
	s := scrub.Result{Ended: time.Unix(m.GetEnded(), 0), Chunks: int(m.GetChunks()), Healed: int(m.GetHealed()), Bad: int(m.GetBad()), Groups: int(m.GetGroups()), Skipped: m.GetSkipped(), Inconsistent: m.GetInconsistent()}
	if s.FilesChecked = m.GetFilesChecked(); s.FilesChecked == nil { // nil stands for a failed scrub
		s.FilesChecked = map[uint32]uint64{}
	}
	for _, d := range m.GetReplicas() {
		s.Replicas = append(s.Replicas, scrub.Inconsistency{PG: d.GetPg(), What: string(d.GetWhat()), Replaced: d.GetReplaced()})
	}
	return s, nil
}
