package dashboard

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/mon/monapi"
)

type hostsPage struct {
	frame
	Known    bool
	Hosts    []*hostRow
	Monitors []monitorRow
}

type hostRow struct {
	Name, Rack string
	Up         int
	disk
	OSDs []osdRow
}

type osdRow struct {
	monapi.OSDStatus
	Tone  tone
	State string
	disk
}

// disk is the space of an OSD or a host. Fill is nil without a report.
type disk struct {
	Total, Used uint64
	Fill        *bar
}

type monitorRow struct {
	Name, Addr string
	Up         bool
}

func (s *server) hosts(w http.ResponseWriter, _ *http.Request, c desk.Caller) {
	snap := s.poller.current(time.Now())
	page := &hostsPage{frame: s.frameOf(c, snap, "Hosts"), Known: snap.status != nil}
	if st := snap.status; st != nil {
		page.Hosts = hostsOf(st)
		for _, m := range st.Mons {
			page.Monitors = append(page.Monitors, monitorRow{m.Name, m.Addr, !slices.Contains(st.Away, m.Name)})
		}
	}
	s.render(w, http.StatusOK, "hosts", page)
}

func hostsOf(st *monapi.Status) (hosts []*hostRow) {
	osds := slices.SortedStableFunc(slices.Values(st.OSDs), func(a, b monapi.OSDStatus) int {
		return cmp.Or(cmp.Compare(a.Rack, b.Rack), cmp.Compare(a.Host, b.Host))
	})
	var host *hostRow
	for _, o := range osds {
		if host == nil || host.Name != o.Host || host.Rack != o.Rack {
			host = &hostRow{Name: o.Host, Rack: o.Rack}
			hosts = append(hosts, host)
		}
		row := osdRow{OSDStatus: o}
		row.Tone, row.State = osdState(o)
		if r := o.Report; r != nil && r.Total > 0 {
			row.disk = disk{r.Total, r.Total - r.Free, fillBar(r.Total, r.Free, st.Ratios)}
			host.Total, host.Used = host.Total+row.Total, host.Used+row.Used
			host.Fill = fillBar(host.Total, host.Total-host.Used, st.Ratios)
		}
		if o.Up {
			host.Up++
		}
		host.OSDs = append(host.OSDs, row)
	}
	return hosts
}

func osdState(o monapi.OSDStatus) (tone, string) {
	switch {
	case !o.Up && !o.In:
		return toneUnknown, "down, out"
	case o.HeldDown != "":
		return toneError, "held down (" + string(o.HeldDown) + ")"
	case !o.Up:
		return toneError, "down, in"
	case o.Report == nil:
		return toneUnknown, "no heartbeat"
	case o.Report.Failure != "":
		return toneError, "failed"
	case !o.In:
		return toneWarn, "up, out"
	case o.Witness:
		return toneOK, "up, witness"
	}
	return toneOK, "up, in"
}
