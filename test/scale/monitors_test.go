//go:build scale

package scale

import (
	"encoding/json"
	"flag"
	"fmt"
	"hash/maphash"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/internal/host/datadir"
	"pillarbox/mon"
	"pillarbox/mon/balance"
	"pillarbox/mon/member"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/test/harness"
)

var (
	osdCount   = flag.Int("osds", 1000, "simulated OSDs")
	mountCount = flag.Int("mounts", 100, "simulated mounts")
	phaseLimit = flag.Duration("phase-limit", 2*time.Minute, "time limit of each phase of TestMonitors")
)

const (
	racks       = 10
	osdsPerHost = 10
	steadyTime  = 10 * time.Second
	startEvery  = 60 * time.Millisecond // one machine makes all TLS handshakes
)

// controlPlane is three real monitors and their simulated members.
type controlPlane struct {
	*fleet
	cluster  *cluster
	monitors []*harness.Process
	disks    []disk     // of the monitors
	members  []*process // the OSDs by ID, then the mounts; nil while stopped
}

// TestMonitors prints the table of the monitors' costs in docs/design/benchmarks.md.
func TestMonitors(t *testing.T) {
	if *osdCount < racks || *mountCount < 1 {
		t.Fatalf("-osds must be at least %d, and -mounts at least 1", racks)
	}
	c := &controlPlane{fleet: &fleet{t: t, seed: maphash.MakeSeed(), alive: make([]atomic.Bool, *osdCount)}, cluster: &cluster{t: t, dir: t.TempDir()}, members: make([]*process, *osdCount+*mountCount)}
	cm, rack := c.startMonitors(), *osdCount/racks
	fmt.Print("| Phase | Seconds | CPU seconds | Written, MB | New maps | Maps sent, MB | Running OSDs marked down |\n|---|--:|--:|--:|--:|--:|--:|\n")
	c.phase("All OSDs and mounts start", func() {
		for i := range *mountCount {
			c.members[*osdCount+i] = c.startMount(i)
		}
		for _, o := range cm.OSDs {
			c.members[o.ID] = c.startOSD(o, time.Duration(o.ID)*startEvery)
		}
	})
	c.phase("No change", func() { time.Sleep(steadyTime) })
	c.phase("A rack fails", func() {
		for _, p := range c.members[:rack] {
			p.stop()
		}
		clear(c.members[:rack])
	})
	c.phase("`status`", c.checkStatus)
	c.phase("The rack is marked out", func() {
		c.run("unset", "noout")
		c.await("the rack is out", func() bool {
			return !slices.ContainsFunc(c.latest().OSDs[:rack], func(o objstore.OSDInfo) bool { return o.In })
		})
	})
	c.phase("The rack returns", func() {
		for _, o := range c.latest().OSDs[:rack] {
			c.members[o.ID] = c.startOSD(o, 0)
		}
	})
	c.phase("The balancer takes a step", func() {
		c.run("balancer", "on")
		c.await("the balancer takes a step", func() bool { return c.latest().Balancer.StepEpoch > 0 })
		c.run("balancer", "off")
	})
	statusJSON, err := json.Marshal(c.status())
	check(t, err)
	memory, _ := memoryOf(t, c.monitors...)
	first := c.monitors[0]
	c.monitors, c.disks = c.monitors[1:], c.disks[1:]
	c.phase("A monitor stops", func() { check(t, first.Stop()); time.Sleep(steadyTime) })
	fmt.Printf("\n%d groups per pool, a map of %d kB, a status of %d kB, %.0f MiB per monitor\n",
		cm.Meta().PGs, len(c.latest().encoded)/1000, len(statusJSON)/1000, memory/mib)
}

func (c *controlPlane) run(args ...string) string {
	return harness.Run(c.t, append(args, "--conf", c.cluster.conf())...)
}

func (c *controlPlane) startMonitors() (cm *objstore.Map) {
	for i := range 3 {
		name, addr := fmt.Sprint("mon.m", i), harness.FreePort(c.t)
		c.disks = append(c.disks, newDisk(c.t))
		data := c.disks[i].dir + "/data"
		flags := []string{"--data", data, "--addr", addr, "--peer-addr", harness.FreePort(c.t)}
		if i == 0 {
			c.run(append([]string{"init"}, flags...)...)
			cm = c.addOSDs(data)
		} else {
			flags = append(flags, "--token", c.run("token", "create", "mon", name))
		}
		c.addrs = append(c.addrs, addr)
		c.monitors = append(c.monitors, c.cluster.daemon(name, append([]string{"mon", "--out-after", "5s"}, flags...)...))
		c.await(name+" joins", func() bool {
			time.Sleep(time.Second)
			st := c.status()
			return len(st.Mons)-len(st.Away) > i
		})
	}
	c.run("balancer", "off")
	return cm
}

// addOSDs enters the OSDs into the map of a stopped monitor, with the recommended number of groups.
func (c *controlPlane) addOSDs(dir string) *objstore.Map {
	conf, err := member.ReadConf(dir)
	check(c.t, err)
	ctx := c.t.Context()
	m, err := mon.Open(ctx, mon.Options{Dir: dir + "/" + datadir.MonDir, Log: quiet, Peer: &mon.Peer{Name: conf.Name, Addr: conf.PeerAddr, TLS: dir}})
	check(c.t, err)
	defer func() { check(c.t, m.Close()) }()
	c.ca, err = m.Access.CA(ctx)
	check(c.t, err)
	cm, err := m.Update(ctx, func(cm *objstore.Map) error {
		for id := range *osdCount {
			rack := fmt.Sprint("rack", id/(*osdCount/racks))
			cm.OSDs = append(cm.OSDs, objstore.OSDInfo{
				ID: id, UUID: mon.NewFSID(), Rack: rack, Host: fmt.Sprint(rack, "-", id/osdsPerHost), Weight: 7.277, In: true,
				Addr: fmt.Sprint("127.0.0.1:", 10000+id), // nothing connects to an OSD
			})
		}
		for i := range cm.Pools {
			p := &cm.Pools[i]
			p.FailureDomain, p.PGs = "rack", balance.RecommendedPGs(cm, p)
		}
		cm.Flags = []string{objstore.FlagNoOut}
		return nil
	})
	check(c.t, err)
	return cm
}

func (c *controlPlane) status() (st monapi.Status) {
	check(c.t, json.Unmarshal([]byte(c.run("status", "--format", "json")), &st))
	return st
}

func (c *controlPlane) checkStatus() {
	if st := c.status(); !slices.ContainsFunc(st.Checks, func(h monapi.HealthCheck) bool { return h.Code == "OSD_DOWN" && len(h.Detail) >= *osdCount/racks }) {
		c.t.Errorf("the status does not list the OSDs of the failed rack: %.500v", st.Checks)
	}
}

// latest returns the map of the last mount.
func (c *controlPlane) latest() *view { return c.members[len(c.members)-1].view.Load() }

// settled reports whether all members have one map, in which exactly the running OSDs are up.
func (c *controlPlane) settled() bool {
	v := c.latest()
	return v != nil && !slices.ContainsFunc(c.members, func(p *process) bool { return p != nil && p.view.Load() != v }) &&
		!slices.ContainsFunc(v.OSDs, func(o objstore.OSDInfo) bool { return o.Up != (c.members[o.ID] != nil) })
}

func (c *controlPlane) await(what string, done func() bool) {
	for began := time.Now(); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > *phaseLimit {
			log := c.monitors[0].Log()
			c.t.Fatalf("gave up waiting until %s; a monitor's log ends with:\n%s", what, log[max(0, len(log)-4000):])
		}
	}
}

// phase prints the cost of an event until the cluster has settled, or until the time limit.
func (c *controlPlane) phase(name string, event func()) {
	began, cpu, written := time.Now(), cpuOf(c.t, c.monitors...), writtenTo(c.t, c.disks)
	defer func() {
		fmt.Printf("| %s | %.1f | %.1f | %d | %d | %d | %d |\n", name, time.Since(began).Seconds(), (cpuOf(c.t, c.monitors...) - cpu).Seconds(),
			(writtenTo(c.t, c.disks)-written)/1e6, c.views.Swap(0), c.mapBytes.Swap(0)/1e6, c.falseDown.Swap(0))
	}()
	c.ready = make(chan struct{})
	event()
	close(c.ready)
	c.await("all members have a correct map", c.settled)
}
