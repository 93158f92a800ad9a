package mon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/etcddb"
	"pillarbox/mon/internal/failure"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// monTTL is how long a monitor may be silent before it counts as down, in seconds.
const monTTL = 5

// addMember adds a monitor as a learner, which becomes a voter once it is there
// and has caught up (Serve). It returns the members for etcd to begin with. Done
// again it changes nothing.
func (m *Monitor) addMember(ctx context.Context, name, addr string) (initial string, err error) {
	if _, _, err := net.SplitHostPort(addr); err != nil || len(addr) > 255 {
		return "", fmt.Errorf("monitor %s at %q: %w", name, addr, objstore.Invalid)
	}
	list, err := m.db.Client.MemberList(ctx)
	if err != nil {
		return "", fmt.Errorf("list the monitors: %w", m.db.Cause(err))
	}
	at := etcddb.PeerURL(addr)
	known := func(mem *etcdserverpb.Member) bool { return slices.Contains(mem.PeerURLs, at) }
	members := list.Members
	if !slices.ContainsFunc(members, known) {
		if slices.ContainsFunc(members, func(mem *etcdserverpb.Member) bool { return mem.Name == name }) {
			return "", fmt.Errorf("a monitor named %s exists at another address; create a token for a new name, or run 'pillarbox mon rm' first: %w", name, objstore.NotPermitted)
		}
		res, err := m.db.Client.MemberAddAsLearner(ctx, []string{at})
		if err != nil {
			return "", fmt.Errorf("add monitor %s: %w", name, m.db.Cause(err)) // as right after another change
		}
		members = res.Members
	}
	var parts []string
	for _, mem := range members {
		n := mem.Name
		if known(mem) {
			n = name
		}
		for _, u := range mem.PeerURLs {
			parts = append(parts, n+"="+u)
		}
	}
	return strings.Join(parts, ","), nil
}

func (m *Monitor) cmdMonRemove(ctx context.Context, req monapi.Target) (monapi.Changed, error) {
	name := "mon." + strings.TrimPrefix(req.Name, "mon.")
	list, err := m.db.Client.MemberList(ctx)
	if err != nil {
		return monapi.Changed{}, fmt.Errorf("list the monitors: %w", m.db.Cause(err))
	}
	wasMember := false
	for _, mem := range list.Members {
		if mem.Name != name {
			continue
		}
		wasMember = true
		if len(list.Members) == 1 {
			return monapi.Changed{}, fmt.Errorf("%s is the only monitor: %w", name, objstore.NotPermitted)
		}
		// Etcd refuses what would leave the others without a majority.
		if _, err := m.db.Client.MemberRemove(ctx, mem.ID); err != nil {
			return monapi.Changed{}, fmt.Errorf("remove monitor %s: %w", name, m.db.Cause(err))
		}
	}
	return m.removeDaemon(ctx, name, req.Force, func(cm *objstore.Map) (bool, error) {
		before := len(cm.Mons)
		cm.Mons = slices.DeleteFunc(cm.Mons, func(o objstore.MonInfo) bool { return o.Name == name })
		return wasMember || len(cm.Mons) < before, nil
	})
}

// Announce makes the map say where the monitor's service is.
func (m *Monitor) Announce(ctx context.Context, info objstore.MonInfo) error {
	cm, err := m.Map(ctx)
	if err != nil || slices.Contains(cm.Mons, info) {
		return err
	}
	_, err = m.Update(ctx, func(cm *objstore.Map) error {
		cm.Mons = slices.DeleteFunc(cm.Mons, func(o objstore.MonInfo) bool { return o.Name == info.Name })
		cm.Mons = append(cm.Mons, info)
		failure.EndFailback(cm)
		return nil
	})
	return err
}

// Serve does what a monitor does besides answering, until ctx ends: it becomes a
// voter, says that it is there, and, when it leads, judges the OSDs. It fails when the
// monitor is removed from the quorum.
func (m *Monitor) Serve(ctx context.Context, info objstore.MonInfo) error {
	host, _ := os.Hostname() // health also names the monitor
	m.clocks.setSelf(ClockOwner{Name: info.Name, Host: host, Daemon: true})
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tasks.Go(func() { m.runBalancer(ctx) })
	tasks.Go(func() { keepMigrated(ctx, m) })
	tasks.Go(func() { keepPreservedRecorded(ctx, m) })
	done := make(chan error, 1)
	go func() { done <- m.Judge(ctx) }()
	var p presence
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		if err := m.present(ctx, info, &p); err != nil && ctx.Err() == nil {
			m.log.Debug("not in the quorum", "err", err)
		}
		select {
		case <-tick.C:
		case <-m.db.Etcd.Server.StopNotify():
			cancel()
			return errors.Join(etcddb.WhyEnded(m.db.Etcd), <-done)
		case <-ctx.Done():
			return <-done
		}
	}
}

// presence is what a monitor has told the others of itself.
type presence struct {
	announced bool
	lease     clientv3.LeaseID
	said      string
}

// Unrenewed has health say why the monitor's certificate cannot be renewed; empty: it can.
func (m *Monitor) Unrenewed(why string) { m.unrenewed.Store(&why) }

func (m *Monitor) present(ctx context.Context, info objstore.MonInfo, p *presence) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if !p.announced {
		if m.db.Etcd.Server.IsLearner() {
			if _, err := m.db.Client.MemberPromote(ctx, uint64(m.db.Etcd.Server.MemberID())); err != nil {
				return err
			}
		}
		if err := m.db.UpdatePeerAddr(ctx); err != nil {
			return err
		}
		if err := m.Announce(ctx, info); err != nil {
			return err
		}
		p.announced = true
		m.log.Info("in the quorum", "name", info.Name)
	}
	say := fmt.Sprintf("%s %s%s %s%d", info.Addr, versionWord, m.version, runWord, m.started.UnixNano())
	if m.db.Damage() != nil {
		say += " " + wordDamaged
	}
	if why := m.unrenewed.Load(); why != nil && *why != "" {
		say += "\n" + *why
	}
	if p.lease != 0 && say == p.said {
		if _, err := m.db.Client.KeepAliveOnce(ctx, p.lease); err == nil {
			return nil
		}
	}
	res, err := m.db.Client.Grant(ctx, monTTL)
	if err != nil {
		return err
	}
	key := db.PrefixMon + info.Name
	_, err = m.db.Client.Put(ctx, key, db.Seal(key, []byte(say)), clientv3.WithLease(res.ID))
	if err == nil {
		p.lease, p.said = res.ID, say
	}
	return err
}

// announced is the value of a monitor's key.
type announced struct {
	words     []string // its address, version, run and damage
	unrenewed string   // why its certificate cannot be renewed
	lease     int64
}

// monsThere returns the announcements of the running monitors, by name.
func (m *Monitor) monsThere(ctx context.Context) (map[string]announced, error) {
	res, err := m.db.Client.Get(ctx, db.PrefixMon, clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("look for monitors: %w", m.db.Cause(err))
	}
	there := map[string]announced{}
	for _, kv := range res.Kvs {
		said, err := db.Unseal(string(kv.Key), kv.Value)
		if err != nil {
			return nil, fmt.Errorf("look for monitors: %w", err)
		}
		line, why, _ := strings.Cut(string(said), "\n")
		there[strings.TrimPrefix(string(kv.Key), db.PrefixMon)] = announced{strings.Fields(line), why, kv.Lease}
	}
	return there, nil
}

// monsDown returns the other monitors that are down.
func (m *Monitor) monsDown(ctx context.Context) (names []string, _ error) {
	there, err := m.monsThere(ctx)
	if err != nil {
		return nil, err
	}
	list, err := m.db.Client.MemberList(ctx, clientv3.WithSerializable()) // as current as the first read
	if err != nil {
		return nil, fmt.Errorf("list the monitors: %w", m.db.Cause(err))
	}
	for _, mem := range list.Members {
		if _, up := there[mem.Name]; !up && mem.ID != uint64(m.db.Etcd.Server.MemberID()) {
			names = append(names, cmp.Or(mem.Name, strings.Join(mem.PeerURLs, ",")))
		}
	}
	slices.Sort(names)
	return names, nil
}
