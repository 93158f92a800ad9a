package mon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/core/plural"
	"pillarbox/mon/healthcode"
	"pillarbox/mon/internal/etcddb"
	"pillarbox/mon/internal/failure"
	"pillarbox/mon/internal/status"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// Status looks at the cluster.
func (m *Monitor) Status(ctx context.Context) (*monapi.Status, error) {
	cm, rev, there, err := m.state(ctx)
	if err != nil {
		return nil, err
	}
	mons, err := m.monsThere(ctx)
	if err != nil {
		return nil, err
	}
	st := status.New(cm, there)
	var away []status.Finding
	var ending []string
	for _, mon := range cm.Mons {
		said, ok := mons[mon.Name]
		if !ok {
			away = append(away, status.Finding{Subject: monapi.HealthSubject{Daemon: mon.Name}, Text: mon.Name + " at " + mon.Addr + " is down"})
			st.Away = append(st.Away, mon.Name)
		}
		if said.unrenewed != "" {
			ending = append(ending, mon.Name+": "+said.unrenewed)
		}
	}
	for _, o := range st.OSDs {
		if o.Report != nil && o.Report.Unrenewed != "" {
			ending = append(ending, fmt.Sprintf("osd.%d: %s", o.ID, o.Report.Unrenewed))
		}
	}
	status.Note(st, objstore.CertEnding, plural.Word(len(ending), "%d certificate is expiring and cannot be renewed", "%d certificates are expiring and cannot be renewed"), ending)
	status.NoteFindings(st, healthcode.MonDown, plural.Word(len(away), "%d monitor down", "%d monitors down"), away)
	noteDamagedMonitors(st, mons)
	if newest := newerMap(cm, there); newest != nil {
		status.Note(st, healthcode.MonForgot, "the monitors have an older cluster map than the OSDs (%d reason)", []string{forgotten(cm, newest).Error()})
	}
	required := m.requiredMap(ctx, cm, rev, there)
	status.CheckOSDs(st, required, m.outage.Observe(time.Now(), status.Leaderless(cm, there) > 0), required.Balancer.StepEpoch == required.Epoch)
	if err := noteUnfound(ctx, m, st, cm, there); err != nil {
		return nil, err
	}
	failure.CheckSlow(st, cm, there)
	status.CheckTwoServers(st, cm, there)
	checkClocks(st, m.clocks.read(time.Now()))
	if err := m.Offsite.NoteSite(ctx, st, cm.Site); err != nil {
		return nil, err
	}
	session, _, err := m.lastSession(ctx)
	if err != nil {
		return nil, err
	}
	NoteSession(st, session)
	st.Pending = cm.Shortenings
	m.Offsite.NoteBackups(ctx, st)
	m.NoteQuotas(ctx, st)
	status.CheckLargeVolumes(st)
	m.NoteAlerts(ctx, st)
	noteMailServers(ctx, m, st)
	if err := errors.Join(noteOldReports(ctx, m, st), m.Offsite.NoteCluster(ctx, st, cm)); err != nil {
		return nil, err
	}
	if few := poolsWithFewPGs(cm); len(few) > 0 {
		// Groups cannot split while a monitor is down, and the warning would hold up the next restart.
		if down, err := m.monsDown(ctx); err != nil || len(down) == 0 {
			status.Note(st, healthcode.PoolTooFewPGs, plural.Word(len(few), "%d pool has too few placement groups", "%d pools have too few placement groups"), few)
		}
	}
	mountsDown, err := noteMounts(ctx, m, st, cm)
	if err != nil {
		return nil, err
	}
	if err := m.stops.Note(ctx, st, cm, mountsDown); err != nil {
		return nil, err
	}
	return st, nil
}

// watchLeaders updates the outage and down timers. Every monitor keeps its own, because
// any of them may be asked for the status, or become the leader.
func (m *Monitor) watchLeaders(ctx context.Context) {
	cm, _, reports, err := m.sharedState(etcddb.WithLocalReads(ctx))
	if err != nil || m.quorum.failing.Load() {
		return // no quorum, so Status fails as well
	}
	m.outage.Observe(time.Now(), status.Leaderless(cm, reports) > 0)
	m.down.Observe(time.Now(), cm)
}

// NoteSession raises IDS_LOW long before the session IDs end. last is the newest one.
func NoteSession(st *monapi.Status, last uint64) {
	status.CheckSessions(st, last, sessionFloor(time.Now()))
}

// SingleNodeStatus is the status of a single-node store whose OSD gave report r.
// Such a store accepts mail until only the OSD's reserve is free.
func SingleNodeStatus(cm *objstore.Map, r monapi.Report) *monapi.Status {
	return status.SingleNodeStatus(cm, r)
}
