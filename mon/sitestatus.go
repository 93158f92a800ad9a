package mon

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"pillarbox/internal/moncmd"
	"pillarbox/internal/plural"
	"pillarbox/objstore"
)

const keySite = prefixRecord + "site"

// maxStandbyLag is the lag beyond which health warns at both sites.
const maxStandbyLag = time.Minute

// SiteStatus is a cluster's role, and the progress that 'pillarbox replicate' last reported.
type SiteStatus struct {
	Role       objstore.SiteRole  `json:"role"`
	Peer       string             `json:"peer"`
	AsOf       time.Time          `json:"as_of,omitzero"`        // the standby has everything that was committed by then
	LagSeconds *int64             `json:"lag_seconds,omitempty"` // the age of AsOf; nil if it is unknown
	Contact    time.Time          `json:"last_contact,omitzero"` // with the peer's monitors
	Silence    time.Time          `json:"last_failed_contact,omitzero"`
	Problem    string             `json:"problem,omitempty"`
	Missing    []objstore.ChunkID `json:"missing_chunks,omitempty"` // unreadable at the primary
	PeerGroups int                `json:"peer_groups,omitempty"`    // of its metadata pool, when this site last followed it
}

// SiteState is what the programs that manage a site need to know.
type SiteState struct {
	Map     *objstore.Map `json:"map"`
	Status  SiteStatus    `json:"status"`
	Session uint64        `json:"session"` // the last ID that is used up
	Now     time.Time     `json:"now"`
	Backups *BackupPolicy `json:"backups,omitempty"`

	Damaged map[int][]objstore.ChunkID `json:"damaged,omitempty"` // Report.BadChunks, by OSD
	Lost    int                        `json:"lost,omitempty"`    // the most chunks that an OSD reports as lost
}

func readSite(ctx context.Context, m *Monitor, site objstore.Site) (SiteStatus, error) {
	s, err := readRecord[SiteStatus](ctx, m, keySite)
	if s == nil || s.Peer != site.Peer {
		s = &SiteStatus{Peer: site.Peer}
	}
	if s.Role, s.LagSeconds = site.Role, nil; !s.AsOf.IsZero() {
		s.LagSeconds = m.standbyLag.seconds(s.AsOf, m.now())
	}
	return *s, err
}

func getSite(m *Monitor, ctx context.Context, _ moncmd.None) (s SiteState, err error) {
	if s.Map, _, err = m.current(ctx); err != nil {
		return s, err
	}
	if s.Backups, err = readRecord[BackupPolicy](ctx, m, keyBackupPolicy); err != nil {
		return s, err
	}
	if s.Session, _, err = m.lastSession(ctx); err != nil {
		return s, err
	}
	reports, err := m.reports(ctx)
	if err != nil {
		return s, err
	}
	s.Damaged = map[int][]objstore.ChunkID{}
	for id, r := range reports {
		if len(r.BadChunks) > 0 && r.Failure == "" {
			s.Damaged[id], s.Lost = r.BadChunks, max(s.Lost, r.LostChunks())
		}
	}
	s.Status, err = readSite(ctx, m, s.Map.Site)
	s.Now = m.now()
	return s, err
}

func reportSite(m *Monitor, ctx context.Context, req moncmd.SiteProgress) (none moncmd.None, _ error) {
	site, err := siteSince(ctx, m, req.Since)
	if err != nil {
		return none, err
	}
	if _, err := raiseSession(ctx, m, req.Session); err != nil {
		return none, err
	}
	s, err := readSite(ctx, m, site)
	if err != nil {
		return none, err
	}
	if s.Problem = req.Problem; req.Contact {
		s.Contact = m.now().UTC()
	} else if req.Silent {
		s.Silence = m.now().UTC()
	}
	if !req.AsOf.IsZero() { // neither a delayed report nor a fast clock may overstate it
		if s.AsOf = m.timeAgo(req.Lag); req.AsOf.Before(s.AsOf) {
			s.AsOf = req.AsOf.UTC()
		}
	}
	if req.Missing != nil {
		s.Missing = req.Missing
	}
	s.PeerGroups = cmp.Or(req.Groups, s.PeerGroups)
	put, err := putRecord(keySite, s)
	if err != nil {
		return none, err
	}
	return none, m.write(ctx, put)
}

func noteSite(ctx context.Context, m *Monitor, st *Status, site objstore.Site) error {
	if site.Role == objstore.SiteAlone {
		return nil
	}
	s, err := readSite(ctx, m, site)
	st.Site = &s
	st.checkSite(site, m.now())
	return err
}

func (st *Status) checkSite(site objstore.Site, now time.Time) {
	readOnly := func(detail string) {
		st.Add(HealthCheck{string(objstore.SiteReadOnly), HealthWarn, "the cluster accepts no mail", []string{detail}})
	}
	switch {
	case site.Role == objstore.SiteRestoring:
		readOnly("a restore is not complete; if 'pillarbox rebuild' has stopped, run it again")
		return
	case site.Role == objstore.SiteSuperseded && site.Handover == objstore.HandoverForked:
		st.Add(HealthCheck{"STANDBY_AHEAD", HealthErr, "the primary has lost changes that this site has, so replication has stopped",
			[]string{"run 'pillarbox rejoin' to deliver this site's mail to the primary, or 'pillarbox promote --force' to continue here"}})
		return
	case site.Role == objstore.SiteSuperseded:
		st.Add(HealthCheck{"SITE_SUPERSEDED", HealthErr, "the other site was promoted, and this one accepts no mail",
			[]string{"this cluster may have mail that the new primary lacks; run 'pillarbox rejoin'"}})
		return
	case site.Role == objstore.SitePromoting:
		readOnly("a promotion is not complete; if 'pillarbox promote' has stopped, run it again")
	case site.Role == objstore.SiteDemoted:
		readOnly("it is demoted, and waits until the standby has its last changes; 'pillarbox promote' here cancels that")
	case site.Handover == objstore.HandoverSent:
		readOnly("the other site has all mail; run 'pillarbox promote' there")
	case site.Handover == objstore.HandoverReceived:
		readOnly("this site has all mail of the demoted primary; run 'pillarbox promote'")
	}
	s := st.Site
	var behind []string
	if s.LagSeconds == nil {
		behind = append(behind, "the standby is not known to have a complete copy")
	} else if lag := time.Duration(*s.LagSeconds) * time.Second; lag > maxStandbyLag {
		behind = append(behind, fmt.Sprintf("the changes of the last %v are not known to be at the standby", lag))
	}
	if now.Sub(s.Contact) > maxStandbyLag {
		behind = append(behind, "there is no contact with the other site, which may be accepting mail; check the link and 'pillarbox replicate'")
	}
	if s.Problem != "" {
		behind = append(behind, s.Problem)
	}
	if len(behind) > 0 {
		st.Add(HealthCheck{"STANDBY_BEHIND", HealthWarn, "replication between the sites is behind", behind})
	}
	if len(s.Missing) > 0 {
		st.Add(HealthCheck{"STANDBY_INCOMPLETE", HealthErr, plural.Count(len(s.Missing), "chunk", "chunks") + " could not be replicated",
			[]string{fmt.Sprintf("the primary could not read them; the first is %v", s.Missing[0])}})
	}
}
