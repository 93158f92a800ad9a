package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/host/program"
	"pillarbox/mon/member"
	"pillarbox/mon/monapi"
	"pillarbox/mon/monrpc"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// store is the state of a store that this host mounts or serves.
type store struct {
	argument string // names it in a command
	status   *monapi.Status
	tier     objstore.TierRules
	hosts    []monapi.HostInfo // nil without an admin's credentials
	readOnly bool              // it is a standby
	err      error
}

// withStore differs from admin.With in that it never rewrites the credentials.
func (h *Host) withStore(ctx context.Context, sel admin.Selector, fn func(context.Context, *admin.Store) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeLimit/3)
	defer cancel()
	sel.Log = h.opt.Log
	s, err := admin.Open(sel)
	if err != nil {
		return err
	}
	return errors.Join(fn(ctx, s), s.Close())
}

// requireRole avoids a request that the monitors would refuse and count as dropped.
func requireRole(s *admin.Store, roles ...pki.Role) error {
	dir, err := s.Credentials()
	if err != nil || s.SingleNode() {
		return err
	}
	credentials, err := pki.Load(dir)
	if err != nil {
		return err
	}
	id, err := credentials.Identity()
	if err == nil && !slices.Contains(roles, id.Role.Kind()) {
		err = fmt.Errorf("the credentials in %s do not allow it; add --conf DIR with an admin's", dir)
	}
	return err
}

// isDefaultAdmin reports whether dir has an admin's credentials that commands find without --conf.
func isDefaultAdmin(dir string) bool {
	conf, err := member.ReadConf(dir)
	return err == nil && dir == member.DefaultDir && strings.HasPrefix(conf.Name, "admin")
}

// credentials returns the directory with the most rights in a cluster, or "".
func (h *Host) credentials() string {
	dirs := []string{h.opt.Conf}
	for _, s := range h.services {
		if s.Table == "mon" {
			dirs = slices.Insert(dirs, 1, s.get("data"))
		}
		dirs = append(dirs, s.get("conf"))
	}
	for _, dir := range dirs {
		if _, err := member.ReadConf(dir); dir != "" && err == nil {
			return dir
		}
	}
	return ""
}

// readSettledStores waits briefly while availability is unknown, as it is after every change of the cluster map.
func (h *Host) readSettledStores(ctx context.Context) []store {
	deadline := time.Now().Add(timeLimit / 3)
	for {
		stores := h.readStores(ctx)
		if !slices.ContainsFunc(stores, store.unsettled) || time.Now().After(deadline) || wait.Sleep(ctx, time.Second/2) != nil {
			return stores
		}
	}
}

func (s store) unsettled() bool {
	return s.err == nil && slices.ContainsFunc(s.status.Checks, func(c monapi.HealthCheck) bool {
		return c.Code == "PG_AVAILABILITY" && c.Severity == monapi.HealthWarn
	})
}

func (h *Host) readStores(ctx context.Context) (stores []store) {
	read := func(argument string, sel admin.Selector) {
		s := store{argument: argument}
		if err := h.withStore(ctx, sel, func(ctx context.Context, opened *admin.Store) (err error) {
			if err := requireRole(opened, pki.Admin, pki.Mon, pki.Client); err != nil {
				return err
			}
			if err := s.readLayout(ctx, opened); err != nil {
				return err
			}
			s.status, err = opened.Overview(ctx) // last, because a mount that waits for an OSD uses up the time
			return err
		}); err != nil {
			s.err = fmt.Errorf("read the store's status: %w", err)
		}
		stores = append(stores, s)
	}
	for _, m := range h.mounts {
		if m.mounted {
			read(program.Line("%s", m.point), admin.Selector{Point: m.point, Conf: h.opt.Conf})
		} else {
			stores = append(stores, store{err: m.requireMounted()})
		}
	}
	if slices.ContainsFunc(h.mounts, func(m *mount) bool { return m.mounted }) {
		return stores
	}
	if conf := h.credentials(); conf != "" {
		read(program.Line("--conf %s", conf), admin.Selector{Conf: conf, ConfGiven: true})
	} else if len(stores) == 0 {
		return []store{{err: errors.New("this host has no credentials that may read the store's status; run doctor on a monitor's host too")}}
	}
	return stores
}

func (s *store) readLayout(ctx context.Context, opened *admin.Store) error {
	if opened.SingleNode() {
		return nil
	}
	cm, err := opened.Map(ctx)
	if err == nil {
		s.tier, s.readOnly = cm.Tier, cm.Site.ReadOnly()
		s.hosts, err = listHosts(ctx, opened)
	}
	return err
}

func listHosts(ctx context.Context, s *admin.Store) (hosts []monapi.HostInfo, err error) {
	if requireRole(s, pki.Admin) == nil {
		hosts, err = monapi.HostList.Call(ctx, s.Command, monapi.None{})
	}
	return hosts, err
}

// severalMailHosts reports whether other hosts write to the store of a mount.
func (h *Host) severalMailHosts(ctx context.Context, m *mount) (bool, error) {
	if _, readOnly := m.Settings["ro"]; readOnly || m.get("data") != "" {
		return false, nil
	}
	hosts := map[string]bool{}
	err := h.withStore(ctx, admin.Selector{Point: m.point, Conf: h.credentials(), ConfGiven: true}, func(ctx context.Context, s *admin.Store) error {
		if s.SingleNode() {
			return nil
		}
		if cm, err := s.Map(ctx); err != nil || cm.Site.ReadOnly() {
			return err
		}
		if err := requireRole(s, pki.Admin, pki.Mon); err != nil {
			return err
		}
		clients, err := monapi.ClientList.Call(ctx, s.Command, monapi.None{})
		for _, c := range clients {
			if !c.Revoked && c.Kind == monapi.MountClient {
				hosts[c.Host] = true
			}
		}
		return err
	})
	return len(hosts) > 1, err
}

// reportCodes turns the health codes with a prefix into findings.
func (s store) reportCodes(prefix string, r *Result) {
	for _, c := range s.status.Checks {
		if strings.HasPrefix(c.Code, prefix) {
			r.advise(fmt.Sprintf("Run 'pillarbox health detail %s', and see docs/reference/health.md#%s.", s.argument, strings.ToLower(c.Code)), "%s: %s", c.Code, c.Summary)
		}
	}
}

func (h *Host) checkHealth(_ context.Context, r *Result) {
	for _, s := range h.stores() {
		if errors.Is(s.err, objstore.Unavailable) || errors.Is(s.err, monrpc.ErrAway) || errors.Is(s.err, context.DeadlineExceeded) {
			r.advise("Start the servers that are down. If a server's address has changed, see 'pillarbox help host renumber'. "+
				"On two servers without a witness, see 'pillarbox help failover'.",
				"The store does not respond, or its monitors have no quorum: %v", s.err)
		} else if !r.failed(s.err) {
			s.judgeHealth(r)
		}
	}
}

// judgeHealth accepts a cluster whose only warnings are about moving data, because every change of the
// map causes them, including the balancer's. The faults that stop a move have codes of their own.
func (s store) judgeHealth(r *Result) {
	r.examined("%s", s.status.Health)
	needsAdmin := func(c monapi.HealthCheck) bool { return c.Code != "PG_MISPLACED" && c.Code != "CHUNKS_MISPLACED" }
	if slices.ContainsFunc(s.status.Checks, needsAdmin) {
		s.reportCodes("", r)
	} else if len(s.status.Checks) > 0 {
		r.examined("only because data is moving")
	}
}

func (h *Host) checkRedundancy(_ context.Context, r *Result) {
	for _, s := range h.stores() {
		if !r.failed(s.err) && len(s.status.OSDs) > 1 {
			h.checkHostNames(s.status, r)
			h.checkReplicaDisks(s.status, r)
			checkSpareSpace(s.status, r)
			h.checkWitnessSpace(s, r)
		}
	}
}

func (h *Host) checkHostNames(st *monapi.Status, r *Result) {
	var names []string
	for _, s := range h.services {
		if s.Table != "osd" {
			continue
		}
		if member.CheckUnused(s.get("data")) == nil {
			r.advise(program.Line("Mount its disk or, if that is new, run: pillarbox setup --disk %s", s.get("data")), "%s holds no OSD.", s.get("data"))
			continue
		}
		conf, err := member.ReadConf(s.get("data"))
		if r.failed(err) || conf.FSID != st.FSID || conf.OSD == nil {
			continue
		}
		for _, o := range st.OSDs {
			if o.ID == *conf.OSD {
				names = appendNew(names, o.Host)
				r.examined("the local OSDs count as one host")
			}
		}
	}
	if len(names) > 1 {
		r.advise("Give them the same host in "+h.opt.SettingsPath+", restart them one at a time, and check 'pillarbox osd tree'.",
			"The OSDs of this machine count as the hosts %s, so it may hold several replicas of a message.", strings.Join(names, ", "))
	}
}

// checkSpareSpace applies only if the cluster has a spare host, and so restores lost replicas.
func checkSpareSpace(st *monapi.Status, r *Result) {
	capacity := map[string]uint64{}
	var total, used uint64
	for _, o := range st.OSDs {
		if o.Witness || !o.In {
			continue
		}
		if o.Report == nil {
			r.unknown("osd.%d has not reported its space", o.ID)
			return
		}
		capacity[o.Host] += o.Report.Total
		total, used = total+o.Report.Total, used+o.Report.Total-o.Report.Free
	}
	replicas := 1
	for _, p := range st.Pools {
		replicas = max(replicas, p.Size)
	}
	if len(capacity) <= replicas {
		return
	}
	r.examined("the space to lose a host")
	left := total - slices.Max(slices.Collect(maps.Values(capacity)))
	if share := float64(used) / float64(left); share > st.Ratios.NearFull {
		r.advise("Add disks.", "After the loss of the largest host, the others would be %.0f%% full.", 100*share)
	}
}

func (s store) hasWitness() bool {
	return slices.ContainsFunc(s.status.OSDs, func(o monapi.OSDStatus) bool { return o.Witness && o.In })
}

// checkWitnessSpace accepts a shipper that packs small messages in place of a tier rule.
func (h *Host) checkWitnessSpace(s store, r *Result) {
	i := slices.IndexFunc(h.services, func(unit *service) bool { return unit.Table == "ship" })
	switch {
	case s.status.Shipping == nil, i >= 0 && cmp.Or(h.services[i].get("pack-after"), "off") == "off":
		s.checkWitnessTier(r)
	case i < 0 && s.hasWitness() && s.tier.Nearest().Off():
		r.unknown("the witness can fill up unless the shipper packs small messages; run 'pillarbox doctor' on a host with [ship]")
	}
}

func (s store) checkWitnessTier(r *Result) {
	if s.hasWitness() && s.tier.Nearest().Off() {
		r.advise("Run 'pillarbox tier set MOUNTPOINT data 1d'. With log shipping, set pack-after in [ship] instead.",
			"The store has no tier rule, so the witness keeps all small messages and can fill up.")
	}
}
