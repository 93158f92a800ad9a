package failure

import (
	"slices"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// contact is the state of the heartbeats that other hosts send to an OSD.
type contact struct {
	watched  bool
	reached  bool
	silentTo []string // hosts that cannot reach it
}

// contacts returns an entry for each OSD of the map.
func contacts(cm *objstore.Map, reports map[int]monapi.Report) map[int]*contact {
	all, hosts := map[int]*contact{}, map[int]string{}
	for _, o := range cm.OSDs {
		all[o.ID], hosts[o.ID] = &contact{}, o.Host
	}
	for _, o := range cm.OSDs {
		about := func(id int) *contact {
			if all[id] == nil || hosts[id] == o.Host {
				return &contact{}
			}
			all[id].watched = true
			return all[id]
		}
		r := reports[o.ID]
		for _, id := range r.Reachable {
			about(id).reached = true
		}
		for _, id := range r.Unreachable {
			if c := about(id); !slices.Contains(c.silentTo, o.Host) {
				c.silentTo = append(c.silentTo, o.Host)
			}
		}
		if r.Latency != nil {
			for id := range r.Latency.Peers {
				about(id)
			}
		}
	}
	return all
}

// mayHaveLostMonitor reports whether an OSD that sends no reports may still run. Either a peer
// reaches it, or all its observers are missing too and may have shared its monitor.
func (a *arbiter) mayHaveLostMonitor(id int) bool {
	if a.contacts == nil {
		a.contacts = contacts(a.cm, a.reports)
	}
	if c := a.contacts[id]; c.watched || len(a.cm.Mons) < 2 {
		return c.reached
	}
	return true
}

// DecideEarly replaces Decide after an election of the monitors. Running OSDs may have no report
// then, and etcd has extended the reports of dead ones. It therefore only marks OSDs down that
// two hosts miss and none reaches, and each only once.
func (j *Judge) DecideEarly(cm *objstore.Map, reports map[int]monapi.Report) *Verdict {
	var down []int
	all := contacts(cm, reports)
	for _, o := range cm.OSDs {
		if c := all[o.ID]; o.Up && !c.reached && len(c.silentTo) >= 2 && !slices.Contains(j.early, o.ID) {
			down = append(down, o.ID)
		}
	}
	if len(down) == 0 || cm.HasFlag(objstore.FlagNoDown) {
		return nil
	}
	j.early = append(j.early, down...)
	return &Verdict{Down: down}
}

// notePause starts a grace period if this monitor has not judged for so long that reports may have
// expired through its own fault. A monitor that is always that slow still judges most of the time.
func (j *Judge) notePause(now time.Time) {
	if !j.last.IsZero() && now.Sub(j.last) > pauseTime && now.Sub(j.resumed) > beatGrace {
		j.resumed = now
	}
	j.last = now
}
