package setup

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/crush"
)

// The layout has this many replicas and monitors at most. Five monitors leave enough when a server retires.
const (
	replicas    = 3
	maxMonitors = 5
)

// servers returns the hosts that hold data, also while they are down, and the number of their OSDs.
func servers(cm *objstore.Map) (hosts []string, osds int) {
	for _, o := range cm.OSDs {
		if !o.Witness && (o.In || o.AutoOut) {
			hosts = append(hosts, o.Host)
		}
	}
	osds = len(hosts)
	slices.Sort(hosts)
	return slices.Compact(hosts), osds
}

func hasWitness(cm *objstore.Map) bool {
	return slices.ContainsFunc(cm.OSDs, func(o objstore.OSDInfo) bool { return o.Witness && (o.In || o.AutoOut) })
}

// poolChanges adapts the pools while a cluster grows from one server, on which each disk is a
// failure domain. It leaves the pools of a larger cluster to the admin.
func poolChanges(cm *objstore.Map) (list []monapi.PoolChange) {
	hosts, osds := servers(cm)
	meta := cm.Meta()
	if meta.Size >= replicas && meta.Domain() != crush.OSD {
		return nil
	}
	domain, size := crush.Host, replicas
	if len(hosts) == 1 {
		domain, size = crush.OSD, min(replicas, osds)
	}
	// The metadata pool goes last, because it shows whether the change is complete.
	for _, p := range slices.Backward(cm.Pools) {
		if p.Outside != nil || p.Coding != nil || size == 1 || p.Domain() == crush.Rack {
			continue
		}
		if p.Domain() != domain {
			list = append(list, monapi.PoolChange{Pool: p.Name, Setting: monapi.PoolFailureDomain, Value: string(domain), Force: p.Size == 1})
		}
		if p.Size < size {
			list = append(list, monapi.PoolChange{Pool: p.Name, Setting: monapi.PoolSize, Value: strconv.Itoa(size)})
		}
	}
	return list
}

// describePoolChange names the effect of a change. On two servers, the size is ready for a third one.
func describePoolChange(c monapi.PoolChange, servers int) string {
	if c.Setting == monapi.PoolSize && servers == 2 {
		return fmt.Sprintf("pool %s: one copy on each server", c.Pool)
	}
	return fmt.Sprintf("pool %s: %s %s", c.Pool, c.Setting, c.Value)
}

// adaptLayout fits the pools and the way of failover to the servers.
func (p *Plan) adaptLayout(ctx context.Context) error {
	cm, err := p.cluster.readMap(ctx)
	if err != nil {
		return err
	}
	hosts, _ := servers(cm)
	for _, req := range poolChanges(cm) {
		p.env.Progress("  " + describePoolChange(req, len(hosts)))
		if err := change(ctx, p.cluster, monapi.PoolSet, req); err != nil {
			return err
		}
	}
	manual := monapi.Flag{Name: objstore.FlagManualFailover}
	switch {
	case len(hosts) == 1 && p.host.settings.Get("backup", "to") != "":
		p.warn("mail stops while this server is down; add a second one")
	case len(hosts) == 1:
		p.warn("all mail is on one server; add a second one, and keep backups")
	case len(hosts) == 2 && !hasWitness(cm):
		p.warn("with two servers, mail is deferred while either is down; add a third server, or a witness with --witness")
		if !cm.HasFlag(manual.Name) {
			return change(ctx, p.cluster, monapi.SetFlag, manual)
		}
	case len(hosts) > 2 && cm.HasFlag(manual.Name):
		return change(ctx, p.cluster, monapi.UnsetFlag, manual)
	case len(hosts) > 2 && cm.Witness() != nil:
		p.warn("three servers need no witness; run 'pillarbox retire " + cm.Witness().Host + "' on it")
	}
	return nil
}

// startWithOneReplica lets a cluster that has never had an OSD accept mail on its first one.
func (p *Plan) startWithOneReplica(ctx context.Context) error {
	cm, err := p.cluster.readMap(ctx)
	if err != nil || cm.Founder != "" {
		return err
	}
	for _, pool := range []*objstore.Pool{cm.Data(), cm.Meta()} {
		if err := change(ctx, p.cluster, monapi.PoolSet, monapi.PoolChange{Pool: pool.Name, Setting: monapi.PoolSize, Value: "1", Force: true}); err != nil {
			return err
		}
	}
	return nil
}
