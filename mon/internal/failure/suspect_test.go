package failure

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/mon/internal/status"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// judged is a cluster with three monitors, in which all OSDs reach each other.
type judged struct {
	Judge
	t       *testing.T
	cm      *objstore.Map
	reports map[int]monapi.Report
	now     time.Time
}

// newJudged takes the host of each OSD as one letter.
func newJudged(t *testing.T, hosts string) *judged {
	c := &judged{t: t, cm: &objstore.Map{Pools: twoServers().Pools, Mons: make([]objstore.MonInfo, 3)}, reports: map[int]monapi.Report{}, now: time.Now()}
	for id, host := range hosts {
		c.cm.OSDs = append(c.cm.OSDs, objstore.OSDInfo{ID: id, Host: string(host), Addr: "x", Weight: 1, Up: true, In: true})
		r := monapi.Report{Latency: &monapi.LatencyReport{Peers: map[int]int64{}}, PeerFaults: map[int]monapi.PeerFaults{}}
		for peer, other := range hosts {
			if other != host {
				r.Reachable, r.Latency.Peers[peer] = append(r.Reachable, peer), 0
			}
		}
		c.reports[id] = r
	}
	return c
}

func (c *judged) run(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); c.now = c.now.Add(JudgeEvery) {
		if v := c.Decide(c.now, c.cm, c.reports, func(int) bool { return false }); v != nil {
			if err := v.Apply(c.cm, c.now); err != nil {
				c.t.Fatal(err)
			}
		}
	}
}

func (c *judged) miss(id int, observers ...int) {
	for _, observer := range observers {
		r := c.reports[observer]
		r.Reachable = slices.DeleteFunc(r.Reachable, func(peer int) bool { return peer == id })
		r.Unreachable = append(r.Unreachable, id)
		c.reports[observer] = r
	}
}

// expect compares health, and the OSDs that must not lead.
func (c *judged) expect(when, health string, avoided ...int) {
	c.t.Helper()
	st := status.New(c.cm, c.reports)
	CheckSlow(st, c.cm, c.reports)
	got := ""
	for _, check := range st.Checks {
		got += fmt.Sprint(check.Code, check.Detail)
	}
	if len(st.Checks) != min(len(health), 1) || !strings.Contains(got, health) {
		c.t.Errorf("%s: health is %q, want %q", when, got, health)
	}
	for _, o := range c.cm.OSDs {
		if want := slices.Contains(avoided, o.ID); o.Slow != want || o.AvoidLeading != want {
			c.t.Errorf("%s: the map has %+v", when, o)
		}
	}
}

func TestSuspectHosts(t *testing.T) {
	flaps, loses := monapi.PeerFaults{Outages: 3}, monapi.PeerFaults{LossPercent: 10}
	all := [][2]int{{0, 1}, {0, 2}, {1, 0}, {1, 2}, {2, 0}, {2, 1}}
	for name, test := range map[string]struct {
		hosts   string
		faults  monapi.PeerFaults
		links   [][2]int // observer and peer
		health  string
		avoided []int
	}{
		"flapping":               {"abcc", flaps, [][2]int{{0, 2}, {1, 2}}, "HOST_SUSPECT[host c: osd.2 stopped responding 3 times (seen from a, b)]", []int{2, 3}},
		"two outages":            {"abc", monapi.PeerFaults{Outages: 2}, [][2]int{{0, 2}, {1, 2}}, "", nil},
		"one host blames all":    {"abcc", flaps, [][2]int{{2, 0}, {2, 1}, {3, 0}, {3, 1}}, "", nil},
		"two of five blame one":  {"abcde", flaps, [][2]int{{0, 2}, {1, 2}}, "", nil},
		"all are overloaded":     {"abc", flaps, all, "", nil},
		"loss of sent packets":   {"abc", loses, [][2]int{{1, 0}, {1, 2}}, "HOST_SUSPECT[host b: osd.1 lost 10%", []int{1}},
		"loss on one link":       {"abc", loses, [][2]int{{0, 1}, {1, 0}}, "LINK_LOSSY[the link between a and b lost 10% of its packets]", nil},
		"loss on all links":      {"abc", loses, all, "LINK_LOSSY", nil},
		"loss to a removed peer": {"abc", loses, [][2]int{{0, 9}, {1, 9}}, "", nil},
	} {
		c := newJudged(t, test.hosts)
		for _, link := range test.links {
			c.reports[link[0]].PeerFaults[link[1]] = test.faults
		}
		c.run(2 * slowAfter)
		c.expect(name, test.health, test.avoided...)
	}
}

func TestDifferentFaultsOfTwoHosts(t *testing.T) {
	c := newJudged(t, "abc")
	c.reports[0].PeerFaults[1] = monapi.PeerFaults{Outages: 3}
	c.reports[2].PeerFaults[0], c.reports[2].PeerFaults[1] = monapi.PeerFaults{LossPercent: 10}, monapi.PeerFaults{Outages: 3, LossPercent: 10}
	c.run(2 * slowAfter)
	c.expect("b flaps and c loses packets", "3 times (seen from a, c) host c: osd.2 lost 10%", 1, 2)
}

func TestSuspectIsNamedUntilSteady(t *testing.T) {
	c := newJudged(t, "abc")
	observe := func(f monapi.PeerFaults) { c.reports[0].PeerFaults[2], c.reports[1].PeerFaults[2] = f, f }
	observe(monapi.PeerFaults{Outages: 4})
	c.run(2 * slowAfter)
	c.Judge = Judge{}
	c.run(time.Minute)
	c.expect("with another leading monitor", "4 times", 2)
	observe(monapi.PeerFaults{Outages: 4, Ended: true})
	c.run(minRecovery / 2)
	c.expect("soon after the faults", "4 times (seen from a, b); it has been steady", 2)
	c.run(minRecovery)
	c.expect("later", "")
}

func TestMissingReports(t *testing.T) {
	for name, test := range map[string]struct {
		fault   func(*judged)
		after   time.Duration
		staysUp bool
	}{
		"its monitor hangs":        {func(*judged) {}, beatGrace / 2, true},
		"it finds no monitor":      {func(*judged) {}, beatGrace + time.Second, false},
		"the monitor of all hangs": {func(c *judged) { clear(c.reports) }, beatGrace / 2, true},
		"it is dead":               {func(c *judged) { c.miss(2, 0, 1) }, time.Second, false},
		"it has just booted":       {func(c *judged) { c.cm.OSD(2).Up = false; c.run(time.Minute); c.cm.OSD(2).Up = true }, beatGrace / 2, true},
		"the only monitor resumes": {func(c *judged) { clear(c.reports); c.cm.Mons, c.now = nil, c.now.Add(time.Minute) }, resumeTime, true},
	} {
		c := newJudged(t, "abc")
		c.run(time.Second)
		delete(c.reports, 2)
		test.fault(c)
		if c.run(test.after); c.cm.OSD(2).Up != test.staysUp {
			t.Errorf("%s: osd.2 is up: %t", name, !test.staysUp)
		}
	}
}

func TestNewLeaderTrustsPeers(t *testing.T) {
	c := newJudged(t, "abc")
	c.miss(2, 0)
	if v := c.DecideEarly(c.cm, c.reports); v != nil {
		t.Errorf("one observer gives %+v", v)
	}
	c.miss(2, 1)
	if v := c.DecideEarly(c.cm, c.reports); v == nil || !slices.Equal(v.Down, []int{2}) {
		t.Errorf("two observers give %+v", v)
	}
	if v := c.DecideEarly(c.cm, c.reports); v != nil {
		t.Errorf("an OSD that has announced itself again gets %+v", v)
	}
}
