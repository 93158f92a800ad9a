package cluster

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"

	"golang.org/x/sys/unix"
)

var faultTime = flag.Duration("faults", 0, "how long TestFaults goes on breaking things, at least")

// faultRounds is the least number of rounds, so that a slow machine injects no fewer faults.
const faultRounds = 6

// broken is a cluster while TestFaults breaks it.
type broken struct {
	*cluster
	r      *rand.Rand
	p      *post
	osds   []*daemon
	mons   []*daemon
	mounts []*daemon
	repair []func() // undo what is broken now
	filled bool     // a disk has been full, so trash may have been evicted
}

// TestFaults breaks things at random under load, and repairs them: nothing that
// was acknowledged may be lost, doubled or changed, and the cluster has to be
// healthy again by itself. The features in faultfeatures_test.go are in use
// meanwhile, and a new feature belongs there too. A seed gives the same faults again,
// not the same moments.
func TestFaults(t *testing.T) {
	harness.Long(t)
	seed := harness.Seed(t)
	b := &broken{cluster: bareCluster(t), r: rand.New(rand.NewPCG(seed, 0))}
	b.net, b.evicts = harness.NewNetwork(t), true
	const osds = 4
	for i := range osds {
		b.disk(fmt.Sprint("osd.", i))
	}
	b.startWithGroups(fewGroups)
	b.found(osds)
	b.mons = append(b.mons, b.all[0], b.addMon("mon.b"), b.addMon("mon.c"))
	b.osds = b.all[1 : 1+osds : 1+osds]
	b.healthy(osds)
	f := startFeatures(b, seed)
	b.p.goesOn(b.cluster, "at first")
	f.awaitTiering("before the faults")
	kinds := []func() string{
		b.killOSD, b.killOSD, b.killMon, b.freezeOSD, b.freezeMon, b.partOSD, b.partMon, b.deafOSD, b.muteOSD, b.partMount, b.slowOSD, b.fillOSD,
		b.outOSD, b.outOSD, b.lightOSD,
	}
	faults, extraRounds := 0, 0
	for round, end := 0, time.Now().Add(*faultTime); !t.Failed(); round++ {
		if round >= faultRounds && time.Now().After(end) {
			missing := f.missing()
			if len(missing) == 0 {
				break
			}
			if extraRounds++; extraRounds > 10 {
				t.Fatalf("these features never worked during the faults: %q", missing)
			}
		}
		f.beforeFault()
		for range 1 + b.r.IntN(3)/2 { // sometimes two at once
			t.Logf("%s: %s", time.Now().Format(time.TimeOnly), kinds[b.r.IntN(len(kinds))]())
			faults++
		}
		f.duringFault()
		b.p.goesAbout(20+b.r.IntN(60), time.Duration(2+b.r.IntN(8))*time.Second)
		for _, repair := range b.repair {
			repair()
		}
		b.repair = nil
		b.p.goesOn(b.cluster, "after it was repaired")
		b.wantNoExit()
		f.afterRepair()
	}
	b.healthy(osds)
	b.p.goesOn(b.cluster, "in the end")
	f.finish()
	t.Logf("%d faults; %s", faults, b.p)
	f.verify()
	for _, d := range b.mounts {
		b.stop(d)
	}
}

// disk gives a daemon a filesystem of its own, so that it can be filled.
func (c *cluster) disk(daemon string) {
	c.t.Helper()
	image, dir := c.path(daemon+".img"), c.path(daemon)
	err := os.Mkdir(dir, 0o755)
	if err == nil {
		err = os.WriteFile(image, nil, 0o600)
	}
	if err == nil {
		err = os.Truncate(image, 2<<30)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	for _, words := range [][]string{{"mkfs.ext4", "-q", image}, {"mount", "-o", "loop", image, dir}} {
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			c.t.Fatalf("%q: %v\n%s", words, err, out)
		}
	}
}

// later notes how to undo a fault.
func (b *broken) later(repair func()) { b.repair = append(b.repair, repair) }

func (b *broken) any(of []*daemon) *daemon { return of[b.r.IntN(len(of))] }

// wantNoExit ends the test if an OSD or a monitor has exited by itself. The cluster's cleanup keeps its log.
func (b *broken) wantNoExit() {
	for _, d := range slices.Concat(b.osds, b.mons) {
		if d.failed() {
			b.t.Fatalf("%s has ended with %v", d.name, d.Cmd.ProcessState)
		}
	}
}

func (b *broken) killOSD() string { return b.killed(b.any(b.osds)) }
func (b *broken) killMon() string { return b.killed(b.any(b.mons)) }

func (b *broken) killed(d *daemon) string {
	select {
	case <-d.Done():
		return d.name + " is dead already"
	default:
	}
	d.Kill()
	b.later(func() { b.restart(d) })
	return "kill -9 " + d.name
}

func (b *broken) freezeOSD() string { return b.frozen(b.any(b.osds)) }
func (b *broken) freezeMon() string { return b.frozen(b.any(b.mons)) }

func (b *broken) frozen(d *daemon) string {
	if !d.Exited() {
		d.Freeze()
	}
	b.later(func() { d.Thaw() })
	return "stop " + d.name
}

func (b *broken) partOSD() string   { return b.parted(b.any(b.osds)) }
func (b *broken) partMon() string   { return b.parted(b.any(b.mons)) }
func (b *broken) partMount() string { return b.parted(b.any(b.mounts)) }

func (b *broken) parted(d *daemon) string {
	b.net.Part(d.name)
	b.later(b.net.Heal)
	return "cut off " + d.name
}

// others are the hosts but one, in an order that a seed gives again.
func (b *broken) others(d *daemon) (names []string) {
	for _, o := range slices.Concat(b.mons, b.osds, b.mounts) {
		if o != d {
			names = append(names, o.name)
		}
	}
	return names
}

func (b *broken) deafOSD() string {
	d := b.any(b.osds)
	for _, o := range b.others(d) {
		b.net.Cut(o, d.name)
	}
	b.later(b.net.Heal)
	return d.name + " hears nobody"
}

func (b *broken) muteOSD() string {
	d := b.any(b.osds)
	for _, o := range b.others(d) {
		b.net.Cut(d.name, o)
	}
	b.later(b.net.Heal)
	return "nobody hears " + d.name
}

func (b *broken) slowOSD() string {
	d := b.any(b.osds)
	b.net.Slow(d.name, 2000)
	b.later(b.net.Heal)
	return "a slow link of " + d.name
}

func (b *broken) outOSD() string {
	id := strings.TrimPrefix(b.any(b.osds).name, "osd.")
	return b.ordered([]string{"osd", "out", id}, []string{"osd", "in", id})
}

func (b *broken) lightOSD() string {
	id := strings.TrimPrefix(b.any(b.osds).name, "osd.")
	return b.ordered([]string{"osd", "reweight", id, "0.3"}, []string{"osd", "reweight", id, "1"})
}

// ordered has data brought elsewhere, as by an admin who has not seen what else is
// broken.
func (b *broken) ordered(do, undo []string) string {
	what := strings.Join(do, " ")
	b.later(func() { // a command that timed out may still take effect
		harness.Eventually(b.t, strings.Join(undo, " "), func() bool { _, err := b.try(append(undo, "--conf", b.admin)...); return err == nil })
	})
	if _, err := b.try(append(do, "--conf", b.admin)...); err != nil {
		return fmt.Sprintf("%s: %v", what, err)
	}
	return what
}

// fillOSD leaves an OSD's disk less room than the OSD keeps in reserve.
func (b *broken) fillOSD() string {
	d := b.any(b.osds)
	name := b.path(d.name) + "/filler"
	var st unix.Statfs_t
	f, err := os.Create(name)
	if err == nil {
		err = unix.Statfs(name, &st)
	}
	if err == nil {
		err = unix.Fallocate(int(f.Fd()), 0, 0, max(1, int64(st.Bavail)*st.Bsize-64<<20))
	}
	if err != nil {
		b.t.Fatalf("fill the disk of %s: %v", d.name, err)
	}
	f.Close()
	b.filled = true
	// First of all: an OSD that was killed, too, needs room to start.
	b.repair = slices.Insert(b.repair, 0, func() { os.Remove(name) })
	return "a full disk of " + d.name
}
