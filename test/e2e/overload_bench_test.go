//go:build scale

package e2e

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"pillarbox/internal/core/dialhook"
	"pillarbox/mon/pki"
	"pillarbox/osd/osdrpc"
	"pillarbox/test/harness"
)

var (
	overloadTime = flag.Duration("overload-for", 2*time.Minute, "how long TestBenchOverload loads the machine")
	busyLoops    = flag.Int("busy-loops", 16, "busy processes per core in TestBenchOverload")
)

// TestBenchOverload counts false failovers. The grown sites of this build and of the last release
// serve their load at the same time, beside busy processes. Nothing fails.
func TestBenchOverload(t *testing.T) {
	sites := []*grownSite{
		startGrownSite(t.Context(), t, grownOptions{directLinks: true}),
		startGrownSite(t.Context(), t, grownOptions{directLinks: true, release: harness.NewestRelease()}),
	}
	var before []failovers
	for _, g := range sites {
		g.admin("balancer", "off") // it would move leaders
		g.AwaitHealth("s1")
		before = append(before, g.countFailovers())
		g.load.start()
	}
	var loops []*harness.Process
	for range *busyLoops * runtime.NumCPU() {
		cmd := exec.Command("timeout", fmt.Sprint(overloadTime.Seconds()), "sh", "-c", "while :; do :; done")
		loops = append(loops, harness.Spawn(t, cmd, t.TempDir()+"/log"))
	}
	for _, p := range loops {
		<-p.Done()
	}
	fmt.Print("| Build | Elections | OSDs marked down | Expired leases | Leases that lost changes or locks |\n|---|--:|--:|--:|--:|\n")
	for i, name := range []string{"This one", "Last release"} {
		a, b := before[i], sites[i].countFailovers()
		fmt.Printf("| %s | %d | %d | %d | %d |\n", name, b.elections-a.elections, b.markedDown-a.markedDown, b.expired-a.expired, b.fenced-a.fenced)
	}
	for _, g := range sites {
		g.load.stop()
	}
	for _, g := range sites {
		g.wantAllMail("after the overload")
		t.Log(g.load)
		g.wantFailoverCounted()
	}
}

// failovers has the counts since the start of a site.
type failovers struct{ elections, markedDown, expired, fenced int }

var markedDownOSDs = regexp.MustCompile(`OSDs marked.* down="?\[([\d ]+)\]`)

func (g *grownSite) countFailovers() failovers {
	counts := failovers{elections: g.sumOfTerms()}
	for _, d := range g.findAll("s1", "s2", "s3") {
		log := d.Log()
		for _, verdict := range markedDownOSDs.FindAllStringSubmatch(log, -1) {
			counts.markedDown += len(strings.Fields(verdict[1]))
		}
		counts.expired += strings.Count(log, "before its lease expired")
		counts.fenced += strings.Count(log, "the lease expired; discarding")
	}
	return counts
}

// wantFailoverCounted shows that the counters respond to a real failure.
func (g *grownSite) wantFailoverCounted() {
	before := g.countFailovers()
	thaw := g.freeze("s3")
	time.Sleep(20 * time.Second)
	thaw()
	if after := g.countFailovers(); after.elections <= before.elections || after.markedDown <= before.markedDown {
		g.t.Errorf("a frozen server changed the counts from %+v to %+v", before, after)
	}
}

// sumOfTerms asks the leaders of all metadata groups for their Raft terms.
func (g *grownSite) sumOfTerms() (sum int) {
	const groups = 64
	dialhook.Dial = func(_ context.Context, _ *tls.Config, addr string) (net.Conn, error) {
		return g.servers["s1"].net.Dial(addr)
	}
	cfg, err := pki.Open(g.find("osd.0").dataDir())
	ok(g.t, "the credentials of osd.0", err)
	var conns []*osdrpc.Conn
	for id, o := range g.Status("s1").OSDs {
		conn, err := osdrpc.Dial(o.Addr, id, cfg)
		ok(g.t, "connecting to an OSD", err)
		defer func() { ok(g.t, "disconnecting", conn.Close()) }()
		conns = append(conns, conn)
	}
	for pg := range uint32(groups) {
		harness.Eventually(g.t, fmt.Sprint("a leader of group ", pg), func() bool {
			for _, conn := range conns {
				if term, _, err := conn.Members(g.ctx, pg); err == nil {
					sum += int(term)
					return true
				}
			}
			return false
		})
	}
	return sum
}
