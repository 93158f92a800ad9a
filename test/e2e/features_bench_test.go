//go:build beside

package e2e

import (
	"cmp"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

var (
	featureSize   = flag.Int("feature-size", 400, "accounts in the larger run of TestBenchFeatures")
	featureFilter = flag.String("feature-jobs", "", "a regular expression that selects jobs")
	dayRepeats    = flag.Int("day-rounds", 3, "runs of each job in the part day of TestBenchFeatures")
	dayRest       = flag.Duration("day-rest", flushWait, "the pause before each of those runs, in which the OSDs finish its preparation")
)

const (
	// distantSize gives the 200 messages for which round trips are counted.
	distantSize = 20
	// deferredWork is how long after a job the daemons' CPU time still counts.
	deferredWork = time.Second
)

// jobCost is what one job has used. It is zero for a job that did not run.
type jobCost struct {
	wall, cpu time.Duration
	memory    uint64 // the peak on the mail host
}

// featureSite runs the jobs on one store, or on ext4.
type featureSite struct {
	cluster *harness.Servers // nil for ext4
	host    *harness.Namespace
	line    *harness.DelayLine
	mail    string
	env     []string
}

// TestBenchFeatures runs each feature through its user interface. Its subtests fill the columns of the table.
func TestBenchFeatures(t *testing.T) {
	program, n := harness.Binary(t), *featureSize
	released := *baseline
	if released == "" {
		released = harness.ReleasedBinary(t, harness.NewestRelease())
	}
	t.Run("day", func(t *testing.T) { benchDay(t, program, released) })
	// The programs of one subtest take turns at each job, so they share the machine's noise.
	columns := func(name string, size int, delay time.Duration, programs ...string) (costs [2]map[string]jobCost) {
		t.Run(name, func(t *testing.T) {
			var sites []*featureSite
			for i, program := range programs {
				sites, costs[i] = append(sites, startFeatureSite(t, program, size, name == "near" || name == "far")), map[string]jobCost{}
			}
			for _, job := range featureJobs {
				for i, s := range sites {
					if regexp.MustCompile(*featureFilter).MatchString(job.name) && (i == 0 || !job.isNew) {
						costs[i][job.name] = s.run(t, job, delay)
					}
				}
			}
		})
		return costs
	}
	both := columns("large", n, 0, program, released)
	large, old, small, ext4 := both[0], both[1], columns("small", n/10, 0, program)[0], columns("ext4", n, 0, "")[0]
	near, far := columns("near", distantSize, 0, program)[0], columns("far", distantSize, *roundTrip, program)[0]

	table := "| Job | Seconds | CPU seconds | MiB | Growth | Round trips | CPU to ext4 | CPU to the last release | Rate to it |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|\n"
	for _, job := range featureJobs {
		if c, name := large[job.name], job.name; c.wall > 0 {
			table += fmt.Sprintf("| %s | %.1f | %.1f | %d | %s | %s | %s | %s | %s |\n", name, c.wall.Seconds(), c.cpu.Seconds(), c.memory>>20,
				ratioOf(c.cpu, small[name].cpu), ratioOf(max(far[name].wall-near[name].wall, 0), *roundTrip),
				ratioOf(c.cpu, ext4[name].cpu), ratioOf(c.cpu, old[name].cpu), ratioOf(old[name].wall, c.wall))
		}
	}
	t.Logf("%d accounts\n%s", n, table)
}

// ratioOf has about two digits. It is empty if a figure is missing.
func ratioOf(a, b time.Duration) string {
	if a <= 0 || b <= 0 {
		return ""
	}
	ratio := a.Seconds() / b.Seconds()
	return fmt.Sprintf("%.*f", min(2, max(0, 1-int(math.Floor(math.Log10(ratio))))), ratio)
}

func startFeatureSite(t *testing.T, program string, size int, distant bool) *featureSite {
	s, work := &featureSite{}, plainSite(t)
	s.env = append(os.Environ(), "PILLARBOX="+program, "W="+work.base, fmt.Sprint("N=", size), "SRC="+writeFeatureInput(t, size))
	if s.mail = work.mail; program == "" {
		s.host = harness.NewNamespace(t)
	} else {
		s.startCluster(t, program, work.base, distant)
	}
	work.mail = s.mail
	s.env = append(s.env, "M="+s.mail, "DOVECOT="+startDovecot(t, work).conf)
	return s
}

func (s *featureSite) startCluster(t *testing.T, program, work string, distant bool) {
	c, mx := harness.NewServers(t, newBase(t)), mailPath[0]
	if c.Program = program; distant {
		s.line = c.Net.AddDistantHost(mx)
	}
	c.Found("mon")
	for _, machine := range mailPath[1:] {
		c.AddOSD(machine)
	}
	c.AwaitHealth("mon")
	s.cluster, s.host, s.mail = c, c.Net.Host(mx).Namespace, c.Mount(mx)
	client := c.Path(mx, "client")
	for _, args := range [][]string{{"s3", "--conf", client}, {"dashboard", "--state-dir", work + "/dashboard", s.mail}} {
		p := c.Start(mx, args...)
		p.Await(args[0]+" serves", func() bool { return strings.Contains(p.Log(), "serv") })
	}
	s.env = append(s.env, "PILLARBOX_CONF="+c.Admin, "CLIENT="+client, "DELIVER="+buildLibraryExample(t))
}

// buildLibraryExample compiles the manual's program.
func buildLibraryExample(t *testing.T) string {
	page, err := os.ReadFile("../../docs/reference/library.md")
	ok(t, "reading the manual", err)
	dir := t.TempDir()
	write(t, dir+"/main.go", regexp.MustCompile("(?s)```go\n(.*?)```").FindStringSubmatch(string(page))[1], 0o644)
	if out, err := exec.Command("go", "build", "-o", dir+"/deliver", dir+"/main.go").CombinedOutput(); err != nil {
		t.Fatalf("compiling the example: %v\n%s", err, out)
	}
	return dir + "/deliver"
}

// writeFeatureInput draws real messages. All columns get the same ones for a size.
func writeFeatureInput(t *testing.T, size int) string {
	set, err := mailset.Load()
	ok(t, "reading the real mail", err)
	src, rnd := newBase(t), rand.New(rand.NewPCG(featureSeed, 0))
	t.Log("seed", featureSeed)
	for i := range 10 * size {
		text := set[rnd.IntN(len(set))].Stored()
		for _, home := range []string{fmt.Sprint("many/many.test/u", i/10), "one/one.test/user"} {
			top := filepath.Join(src, home, "Maildir")
			for _, part := range []string{"cur", "new", "tmp"} {
				err = errors.Join(err, os.MkdirAll(filepath.Join(top, part), 0o755))
			}
			err = errors.Join(err, os.WriteFile(fmt.Sprintf("%s/cur/%d.bench,S=%d:2,S", top, 1700000000+i, len(text)), text, 0o600))
		}
	}
	for i := range max(1, size/100) {
		var text []byte
		for line := range slices.Chunk(harness.Incompressible(byte(rnd.Uint32()), 15_000_000), 57) {
			text = append(base64.StdEncoding.AppendEncode(text, line), '\n')
		}
		err = errors.Join(err, os.MkdirAll(src+"/large/large.test/user", 0o755), os.WriteFile(fmt.Sprint(src, "/large/large.test/user/", i), text, 0o600))
	}
	ok(t, "writing the input", err)
	must(t, 0, "sh", "-c", fmt.Sprintf(`chown -R %d:%[1]d "$0"/*/*`, vmailID), src)
	return src
}

var featureSeed = rand.Uint64()

func (s *featureSite) run(t *testing.T, job featureJob, delay time.Duration) jobCost {
	script := job.store
	if s.shell(t, job.prepare); s.cluster == nil {
		script = cmp.Or(job.ext4, script)
	}
	if job.cold {
		s.emptyCaches(t)
	}
	c := s.measure(t, script, delay)
	t.Logf("%s: %v, with %v of CPU time", job.name, c.wall.Round(time.Millisecond), c.cpu.Round(time.Millisecond))
	return c
}

// shell returns the CPU time of a script.
func (s *featureSite) shell(t *testing.T, script string) time.Duration {
	cmd := s.host.Command("bash", "-c", featurePrelude+script)
	cmd.Env = s.env
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, tail(out))
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}

func (s *featureSite) emptyCaches(t *testing.T) {
	if s.cluster == nil {
		s.shell(t, `sync -f "$M"; echo 2 >/proc/sys/vm/drop_caches; find "$M" -type f -size +1M -exec dd if={} iflag=nocache count=0 status=none \; ; echo 2 >/proc/sys/vm/drop_caches`)
		return
	}
	s.cluster.Stop(mailPath[0], "up")()
	harness.Eventually(t, "the mount returns", func() bool { return harness.Mounted(s.mail) })
}

// daemonTime returns the CPU time of all Pillarbox daemons so far.
func (s *featureSite) daemonTime() (sum time.Duration) {
	for _, machine := range append([]string{"mon"}, mailPath...) {
		if s.cluster != nil {
			cpu, _ := s.cluster.Net.Host(machine).Usage()
			sum += cpu
		}
	}
	return sum
}

// measure subtracts the CPU time that the daemons use in the quietest of three idle periods.
func (s *featureSite) measure(t *testing.T, script string, delay time.Duration) (c jobCost) {
	idle := time.Duration(math.MaxInt64)
	for range 3 {
		before := s.daemonTime()
		if s.cluster != nil {
			time.Sleep(deferredWork / 2)
		}
		idle = min(idle, 2*(s.daemonTime()-before))
	}
	if s.line != nil {
		s.line.SetRoundTrip(delay)
		defer s.line.SetRoundTrip(0)
	}
	peak := s.host.WatchMemory()
	before, began := s.daemonTime(), time.Now()
	c.cpu = s.shell(t, script)
	c.wall, c.memory = time.Since(began), peak()
	if s.cluster != nil {
		time.Sleep(deferredWork)
		c.cpu += s.daemonTime() - before - time.Duration(float64(idle)*time.Since(began).Seconds()/deferredWork.Seconds())
	}
	return c
}
