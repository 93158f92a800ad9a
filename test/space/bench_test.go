//go:build space

package space

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

var rounds = flag.Int("rounds", 5, "how often to measure each speed")

func released(t *testing.T) string { return harness.ReleasedBinary(t, "4c32eff") }

// TestBenchSpace prints the table of docs/reference/performance.md.
func TestBenchSpace(t *testing.T) {
	corpus, encoded := realMail(t), attachments(200)
	table := "| Disk bytes per byte of mail | Real mail | Base64 attachments |\n|---|--:|--:|\n"
	row := func(name string, use func(*testing.T, mail) int64) {
		t.Run(name, func(t *testing.T) {
			table += fmt.Sprintf("| %s | %.2f | %.2f |\n", name, ratio(use(t, corpus), corpus.bytes()), ratio(use(t, encoded), encoded.bytes()))
		})
	}
	row("Local filesystem", func(t *testing.T, set mail) int64 {
		dir := t.TempDir()
		set.deliver(t, dir)
		return diskUse(t, dir)
	})
	for _, store := range []struct {
		name string
		use  func(t *testing.T, set mail, encrypted bool) int64
	}{
		{"First release, one copy", func(t *testing.T, set mail, encrypted bool) int64 {
			return freshStore(t, set, harness.Options{Binary: released(t), Args: encryption(t, encrypted)})
		}},
		{"One copy", func(t *testing.T, set mail, encrypted bool) int64 {
			return freshStore(t, set, harness.Options{Args: encryption(t, encrypted)})
		}},
		{"Three servers", replicatedCluster},
		{"Cold, 4+2 on six OSDs", coldCluster},
	} {
		row(store.name, func(t *testing.T, set mail) int64 { return store.use(t, set, false) })
		row(store.name+", encrypted", func(t *testing.T, set mail) int64 { return store.use(t, set, true) })
	}
	fmt.Printf("\n%s\nAfter purging half of the real mail: %.2f times a fresh store\n", table, afterPurge(t, corpus))
}

// replicatedCluster returns the disk use of a set on three stopped OSDs, with the default pools.
func replicatedCluster(t *testing.T, set mail, encrypted bool) int64 {
	dir := t.TempDir()
	c := harness.StartClusterIn(t, dir)
	c.AwaitHealthy()
	n := harness.Start(t, harness.Options{Conf: c.Conf, Args: encryption(t, encrypted)})
	set.deliver(t, n.Mount)
	set.read(t, n.Mount)
	n.Term()
	for _, osd := range c.OSDs {
		check(t, osd.Stop())
	}
	return diskUse(t, dir)
}

// childTime returns the CPU time of all child processes that have ended.
func childTime(t *testing.T) time.Duration {
	var use unix.Rusage
	check(t, unix.Getrusage(unix.RUSAGE_CHILDREN, &use))
	return time.Duration(use.Utime.Nano() + use.Stime.Nano())
}

// timed returns how long a store takes to receive a set, and to return it after a restart
// with empty caches. The store's CPU times for both follow, each with a start and a stop.
func timed(t *testing.T, set mail, binary string) (times [4]time.Duration) {
	cpu := childTime(t)
	n := harness.Start(t, harness.Options{Binary: binary})
	began := time.Now()
	set.deliver(t, n.Mount)
	times[0] = time.Since(began)
	n.Term()
	times[2] = childTime(t) - cpu
	unix.Sync()
	check(t, os.WriteFile("/proc/sys/vm/drop_caches", []byte("1"), 0o200))
	n.Restart()
	began = time.Now()
	set.read(t, n.Mount)
	times[1] = time.Since(began)
	n.Term()
	times[3] = childTime(t) - cpu - times[2]
	check(t, os.RemoveAll(n.Data))
	return times
}

// TestBenchSpeed compares a single-node store with one of the first release, in turns.
func TestBenchSpeed(t *testing.T) {
	fmt.Println("\n| Speed relative to the first release | Median | Range |\n|---|--:|--:|")
	for _, c := range []struct {
		name string
		set  mail
	}{{"real mail", realMail(t)}, {"base64 attachments", attachments(600)}} {
		var ratios [4][]float64
		for round := range *rounds {
			var times [2][4]time.Duration
			for _, i := range []int{round % 2, 1 - round%2} {
				times[i] = timed(t, c.set, []string{released(t), harness.Binary(t)}[i])
			}
			for step := range ratios {
				ratios[step] = append(ratios[step], times[0][step].Seconds()/times[1][step].Seconds())
			}
		}
		for step, name := range []string{"Delivery", "Cold read", "Delivery per CPU second", "Cold read per CPU second"} {
			r := slices.Sorted(slices.Values(ratios[step]))
			fmt.Printf("| %s, %s | %.2f | %.2f to %.2f |\n", name, c.name, r[len(r)/2], r[0], r[len(r)-1])
		}
	}
}
