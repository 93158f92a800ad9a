package osdrpc

import (
	"context"
	"time"

	"pillarbox/osd"
	"pillarbox/osd/osdrpc/osdv1"
)

// adminServer is what admins ask. Errors are encoded by the server's guard.
type adminServer struct {
	osdv1.UnimplementedAdminServer
	s *Server
}

// scrubResumer is a Backend that can continue an unfinished scrub. Others start again.
type scrubResumer interface {
	ResumeScrub(ctx context.Context) (osd.Scrubbed, error)
}

// groupScrubber is a Backend that can check single groups.
type groupScrubber interface {
	ScrubGroups(ctx context.Context, pgs []uint32) (osd.Scrubbed, error)
}

var (
	_ scrubResumer  = (*osd.OSD)(nil)
	_ groupScrubber = (*osd.OSD)(nil)
)

func (a *adminServer) Scrub(ctx context.Context, req *osdv1.ScrubRequest) (*osdv1.Scrubbed, error) {
	scrub := a.s.backend.Scrub
	g, checksGroups := a.s.backend.(groupScrubber)
	if r, ok := a.s.backend.(scrubResumer); ok && req.GetResume() {
		scrub = r.ResumeScrub
	} else if checksGroups && len(req.GetGroups()) > 0 {
		scrub = func(ctx context.Context) (osd.Scrubbed, error) { return g.ScrubGroups(ctx, req.GetGroups()) }
	}
	s, err := scrub(ctx)
	if err != nil {
		return nil, err
	}
	m := &osdv1.Scrubbed{Ended: s.Ended.Unix(), Chunks: uint64(s.Chunks), Healed: uint64(s.Healed), Bad: uint64(s.Bad), Groups: uint64(s.Groups), Skipped: s.Skipped, Inconsistent: s.Inconsistent}
	m.FilesChecked, m.ChecksGroups = s.FilesChecked, checksGroups
	for _, d := range s.Replicas {
		m.Replicas = append(m.Replicas, &osdv1.Differing{Pg: d.PG, What: []byte(d.What), Replaced: d.Replaced})
	}
	return m, nil
}

// Scrub has the OSD compare replicas, read all its chunks and heal what is damaged, and
// waits for it. NotPermitted: the caller is no admin.
func (c *Conn) Scrub(ctx context.Context) (osd.Scrubbed, error) {
	return c.scrub(ctx, &osdv1.ScrubRequest{})
}

// ResumeScrub is Scrub, but continues an unfinished scrub if there is one.
func (c *Conn) ResumeScrub(ctx context.Context) (osd.Scrubbed, error) {
	return c.scrub(ctx, &osdv1.ScrubRequest{Resume: true})
}

// ScrubGroups is osd.OSD.ScrubGroups. An older OSD, whose FilesChecked is nil, scrubs everything.
func (c *Conn) ScrubGroups(ctx context.Context, pgs []uint32) (osd.Scrubbed, error) {
	return c.scrub(ctx, &osdv1.ScrubRequest{Groups: pgs})
}

func (c *Conn) scrub(ctx context.Context, req *osdv1.ScrubRequest) (osd.Scrubbed, error) {
	m, err := osdv1.NewAdminClient(c.short).Scrub(ctx, req)
	if err != nil {
		return osd.Scrubbed{}, c.fail(ctx, err)
	}
	s := osd.Scrubbed{Ended: time.Unix(m.GetEnded(), 0), Chunks: int(m.GetChunks()), Healed: int(m.GetHealed()), Bad: int(m.GetBad()), Groups: int(m.GetGroups()), Skipped: m.GetSkipped(), Inconsistent: m.GetInconsistent()}
	if s.FilesChecked = m.GetFilesChecked(); s.FilesChecked == nil && m.GetChecksGroups() {
		s.FilesChecked = map[uint32]uint64{}
	}
	for _, d := range m.GetReplicas() {
		s.Replicas = append(s.Replicas, osd.Differing{PG: d.GetPg(), What: string(d.GetWhat()), Replaced: d.GetReplaced()})
	}
	return s, nil
}
