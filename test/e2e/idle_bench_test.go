package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// BenchmarkIdleCluster counts the packets and the CPU time of a cluster without requests. It has
// three monitors and two mounts, and each daemon has its own machine. A round takes ten seconds.
func BenchmarkIdleCluster(b *testing.B) {
	for _, osds := range []int{3, 10, 30} {
		b.Run(fmt.Sprintf("osds=%d", osds), func(b *testing.B) { measureIdle(b, osds) })
	}
}

func measureIdle(b *testing.B, osds int) {
	c := harness.NewServers(b, b.TempDir())
	monitors, mounts := []string{"m0", "m1", "m2"}, []string{"mx0", "mx1"}
	c.Found("m0")
	c.Run("m0", "balancer", "off")
	var servers []string
	for i := range osds {
		servers = append(servers, fmt.Sprint("s", i))
		c.AddOSD(servers[i])
	}
	for _, name := range monitors[1:] {
		c.AddMonitor(name)
	}
	harness.Eventually(b, "all groups have their members", func() bool {
		st := c.Status("m0")
		return st.Health != "" && !slices.ContainsFunc(st.Checks, func(check harness.HealthCheck) bool { return check.Code != "POOL_TOO_FEW_PGS" })
	})
	for _, name := range mounts {
		point := c.Mount(name)
		for i := range 64 { // so that the mount connects to most leaders
			if err := os.MkdirAll(filepath.Join(point, name, fmt.Sprint("user", i), "Maildir"), 0o700); err != nil {
				b.Fatal(err)
			}
		}
	}
	time.Sleep(30 * time.Second) // unused connections close
	usage := func(machines ...string) (cpuSeconds, packets float64) {
		for _, name := range machines {
			used, sent := c.Net.Host(name).Usage()
			cpuSeconds, packets = cpuSeconds+used.Seconds(), packets+float64(sent)
		}
		return cpuSeconds, packets
	}
	others, began := slices.Concat(monitors, mounts), time.Now()
	cpuBefore, sentBefore := usage(servers...)
	_, othersBefore := usage(others...)
	for b.Loop() {
		time.Sleep(10 * time.Second)
	}
	seconds := time.Since(began).Seconds()
	cpu, sent := usage(servers...)
	_, othersSent := usage(others...)
	b.ReportMetric((sent-sentBefore+othersSent-othersBefore)/seconds, "packets/s")
	b.ReportMetric((sent-sentBefore)/seconds/float64(osds), "packets/s/OSD")
	b.ReportMetric(100*(cpu-cpuBefore)/seconds/float64(osds), "%core/OSD")
}
