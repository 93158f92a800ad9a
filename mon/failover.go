package mon

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/discard"
	"pillarbox/internal/moncmd"
	"pillarbox/mon/internal/failure"
	"pillarbox/mon/internal/status"
	"pillarbox/objstore"
)

// Two servers without a witness stop when either fails. A failover makes one monitor the only
// one, and fences the OSDs of the other server. A failback reverses that in the opposite
// order, so a server has a voting monitor only while it has all mail.

// failoverEpochs is how many epochs a failover skips. The monitor may have dropped its last
// entries, which the other monitor has already published.
const failoverEpochs = 100

// firstBeatWait is how long a failback waits for heartbeats. A client gives a monitor 5 seconds to respond.
const firstBeatWait = 2 * time.Second

func switchManualFailover(cm *objstore.Map, on bool) error {
	switch w, servers := cm.Witness(), len(cm.Servers()); {
	case !on && len(cm.FencedOSDs()) > 0:
		return fmt.Errorf("a server is fenced; run 'pillarbox failback' first: %w", objstore.NotPermitted)
	case !on:
	case w != nil:
		return fmt.Errorf("osd.%d is a witness, so failover is automatic: %w", w.ID, objstore.NotPermitted)
	case servers > 2:
		return fmt.Errorf("manual failover is for two servers, and this cluster has %d: %w", servers, objstore.NotPermitted)
	default:
		replicateSingleCopies(cm)
	}
	return nil
}

// Fence completes a failover on a monitor that was opened with Peer.Alone. It fences the OSDs
// of a host, and removes the other monitors from the map. Repeating it is harmless.
func (m *Monitor) Fence(ctx context.Context, host string) error {
	return m.access.Audited(ctx, CommandText("failover", host), func() error {
		// etcd renews all leases when it starts. The fenced OSDs' last reports would pass for new ones.
		if err := m.write(ctx, clientv3.OpDelete(prefixBeat, clientv3.WithPrefix())); err != nil {
			return fmt.Errorf("remove the reports of the OSDs: %w", err)
		}
		for {
			// Update would refuse while an OSD has a newer map, or cannot confirm the format.
			cm, rev, err := m.get(ctx)
			if err != nil {
				return err
			}
			prev := cm.Clone()
			cm.Epoch += failoverEpochs
			cm.Mons = slices.DeleteFunc(cm.Mons, func(o objstore.MonInfo) bool { return o.Name != m.etcd.Config().Name })
			if !cm.HasFlag(objstore.FlagManualFailover) {
				cm.Flags = append(cm.Flags, objstore.FlagManualFailover)
			}
			for i := range cm.OSDs {
				if o := &cm.OSDs[i]; o.Host == host {
					failure.MarkDown(o, m.now())
					o.HeldDown = objstore.HeldForFailover
				}
			}
			cm.Enable(objstore.FeatureTwoServers)
			if ok, err := m.replaceMap(ctx, prev, cm, rev); ok || err != nil {
				return err
			}
		}
	})
}

// unheard reports whether an OSD that holds data has sent no heartbeat since its latest start.
func unheard(o *objstore.OSDInfo, reports map[int]Report) bool {
	r, ok := reports[o.ID]
	return o.In && (!ok || r.Run != o.Run)
}

// awaitFencedOSDs returns the reports, once fenced OSDs that have just started have had time for a heartbeat.
func (m *Monitor) awaitFencedOSDs(ctx context.Context) (map[int]Report, error) {
	for deadline := time.Now().Add(firstBeatWait); ; time.Sleep(failure.JudgeEvery) {
		cm, err := m.Map(ctx)
		if err != nil {
			return nil, err
		}
		reports, err := m.reports(ctx)
		if err != nil || time.Now().After(deadline) || !slices.ContainsFunc(cm.FencedOSDs(), func(id int) bool { return unheard(cm.OSD(id), reports) }) {
			return reports, err
		}
	}
}

func checkFenced(cm *objstore.Map, reports map[int]Report) error {
	if ahead := status.FencedAhead(cm, reports); len(ahead) > 0 {
		return fmt.Errorf("%s; stop that server's daemons, run 'pillarbox rescue' with its OSD directories, and replace it as a lost one: %w", strings.Join(ahead, "; "), objstore.NotPermitted)
	}
	return nil
}

// cmdFailback lifts the fence. The OSDs then announce themselves and catch up.
func (m *Monitor) cmdFailback(ctx context.Context, _ moncmd.None) (Changed, error) {
	reports, err := m.awaitFencedOSDs(ctx)
	if err != nil {
		return Changed{}, err
	}
	return m.change(ctx, false, func(cm *objstore.Map) error {
		if !cm.HasFlag(objstore.FlagManualFailover) {
			return fmt.Errorf("this cluster has had no manual failover: %w", objstore.NotPermitted)
		}
		if len(cm.Servers()) < 2 {
			return fmt.Errorf("%s: %w", oneServer, objstore.NotPermitted)
		}
		fenced := cm.FencedOSDs()
		if len(fenced) > 0 && status.Leaderless(cm, reports) > 0 {
			return fmt.Errorf("the failover is not complete; start all OSDs of the remaining server first: %w", objstore.NotPermitted)
		}
		if err := discard.Failback.Check(checkFenced(cm, reports), false); err != nil {
			return err
		}
		for _, id := range fenced {
			o := cm.OSD(id)
			// An OSD of a server that has also failed over talks only to its own monitor.
			if unheard(o, reports) {
				return fmt.Errorf("osd.%d on %s has not contacted this monitor: start it, or remove it with 'pillarbox osd rm --force' if its disk is lost; "+
					"if %[2]s has failed over too, get its newer mail with 'pillarbox rescue' instead: %w", id, o.Host, objstore.NotPermitted)
			}
			o.HeldDown = ""
		}
		return nil
	})
}

func (m *Monitor) cmdFailbackStatus(ctx context.Context, _ moncmd.None) (moncmd.Failback, error) {
	reports, err := m.reports(ctx)
	if err != nil {
		return moncmd.Failback{}, err
	}
	cm, err := m.Map(ctx)
	if err != nil {
		return moncmd.Failback{}, err
	}
	if why := whyNotCaughtUp(cm, reports); why != "" {
		return moncmd.Failback{Waiting: why}, nil
	}
	if len(cm.Mons) < 2 {
		return moncmd.Failback{CaughtUp: true, Waiting: "waiting for the monitor of the returning server, which must be running"}, nil
	}
	return moncmd.Failback{CaughtUp: true}, nil
}

const oneServer = "only one server has OSDs that are in; run 'pillarbox osd in' for those of the other, or join new ones"

// whyNotCaughtUp returns "" if both servers are up to date.
func whyNotCaughtUp(cm *objstore.Map, reports map[int]Report) string {
	if len(cm.Servers()) < 2 {
		return oneServer
	}
	var chunks uint64
	groups := 0
	for _, o := range cm.OSDs {
		switch {
		case o.HeldDown == objstore.HeldForFailover:
			return fmt.Sprintf("server %s is fenced", o.Host)
		case o.In && !o.Up:
			return fmt.Sprintf("osd.%d is down", o.ID)
		}
		chunks, groups = chunks+reports[o.ID].Missing, groups+reports[o.ID].Degraded
	}
	if recovered(cm, reports) != nil {
		return fmt.Sprintf("catching up: metadata groups left: %d, chunks known to be left: %d", groups, chunks)
	}
	return ""
}

// cmdMonRejoin adds a monitor that a failover has removed. It returns Peer.Initial.
func (m *Monitor) cmdMonRejoin(ctx context.Context, req moncmd.Peer) (string, error) {
	if actor, _ := ActorOf(ctx); actor.Name != req.Name {
		return "", fmt.Errorf("only %s itself can rejoin: %w", req.Name, objstore.NotPermitted)
	}
	st, err := m.cmdFailbackStatus(ctx, moncmd.None{})
	if err != nil {
		return "", err
	}
	if !st.CaughtUp {
		return "", fmt.Errorf("%s cannot rejoin yet: %s: %w", req.Name, st.Waiting, objstore.NotPermitted)
	}
	return m.addMember(ctx, req.Name, req.Addr)
}
