//go:build scale

package scale

import (
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/test/harness"
)

var (
	accounts   = flag.Int("accounts", 10_000, "accounts in the small store")
	messages   = flag.Int("messages", 100_000, "messages in the small store")
	factor     = flag.Int("factor", 10, "how many times larger the large store is")
	operations = flag.Int("operations", 1000, "deliveries and lookups per round, and deliveries that an OSD misses")
	rounds     = flag.Int("rounds", 3, "rounds of deliveries and lookups")
	idleTime   = flag.Duration("idle", time.Minute, "how long to measure the idle clusters")
	settleTime = flag.Duration("settle", 2*time.Minute, "how long to wait before measuring; OSDs summarize all accounts once, a minute after their start")
	keep       = flag.String("keep", "", "keep the loaded stores in this directory, and reuse or grow those that are there")
	profiles   = flag.Bool("pprof", false, "serve Go profiles from every daemon")
)

const (
	workers   = 8
	flushTime = 6 * time.Second // OSDs defer part of a change's work to the next flush
	mib       = 1 << 20
)

// pair holds one value for the small store and one for the large store.
type pair[T usage | *store | float64 | time.Duration] [2]T

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// TestScale prints the table of docs/reference/performance.md. Both stores run at the same time and
// receive the same requests, so that other load on the machine affects them equally.
func TestScale(t *testing.T) {
	if *accounts < 1 || *messages < 1 || *messages%*accounts != 0 || *factor < 1 || *operations < 1 || *rounds < 1 || *idleTime <= 0 {
		t.Fatal("all sizes must be positive, and -messages must be a multiple of -accounts")
	}
	if visits := 2 * *rounds * *operations; visits > *accounts {
		t.Fatalf("%d deliveries and lookups need as many accounts, or the small store answers from its cache; lower -operations or -rounds", visits)
	}
	dir := *keep
	if dir == "" {
		dir = t.TempDir()
	}
	b := bench{t: t}
	b.stores[1] = openStore(t, dir+"/large", size{*accounts * *factor, *messages / *accounts})
	b.stores[0] = openStore(t, dir+"/small", size{*accounts, *messages / *accounts})
	for _, s := range b.stores {
		s.mountDir, s.mountProc = s.mount()
	}
	b.row("Accounts", "%.0f", func(i int) float64 { return float64(b.stores[i].accounts) })
	b.row("Messages", "%.0f", func(i int) float64 { return float64(b.stores[i].accounts * b.stores[i].perAccount) })
	defer func() { fmt.Print("\n| Measurement | Small | Large | Ratio |\n|---|--:|--:|--:|\n", b.table, "\n") }()
	b.idle()
	b.perOperation("delivery", (*store).deliver)
	b.perOperation("lookup", (*store).lookUp)
	b.memory()
	b.start()
	b.catchUp()
}

type bench struct {
	t       *testing.T
	stores  pair[*store]
	idleCPU pair[float64] // cores
	table   string
}

func (b *bench) row(name, format string, value func(store int) float64) {
	small, large := value(0), value(1)
	line := fmt.Sprintf("| %s | "+format+" | "+format+" | %.2f |", name, small, large, large/small)
	b.t.Log(line)
	b.table += line + "\n"
}

// measure returns what all processes of each store use during work.
func (b *bench) measure(work func()) (used pair[usage], took time.Duration) {
	for i, s := range b.stores {
		used[i] = usageOf(b.t, s.processes()...)
	}
	start := time.Now()
	work()
	took = time.Since(start)
	for i, s := range b.stores {
		used[i] = usageOf(b.t, s.processes()...).minus(used[i])
	}
	return used, took
}

// run performs an operation on both stores in step.
func (b *bench) run(op func(*store, int) error) {
	var g errgroup.Group
	g.SetLimit(2 * workers)
	for i := range *operations {
		for _, s := range b.stores {
			g.Go(func() error { return op(s, i) })
		}
	}
	check(b.t, g.Wait())
}

func (b *bench) idle() {
	time.Sleep(*settleTime)
	used, took := b.measure(func() { time.Sleep(*idleTime) })
	for i, u := range used {
		b.idleCPU[i] = u.cpu.Seconds() / took.Seconds()
	}
	b.row("Idle CPU, ms/s", "%.1f", func(i int) float64 { return 1000 * b.idleCPU[i] })
	b.row("Idle traffic, KiB/s", "%.1f", func(i int) float64 { return float64(used[i].received) / 1024 / took.Seconds() })
}

// perOperation reports the CPU time of an operation, less the idle CPU time.
func (b *bench) perOperation(name string, op func(*store, int) error) {
	var total pair[float64]
	for round := range *rounds {
		used, took := b.measure(func() { b.run(op); time.Sleep(flushTime) })
		var ms pair[float64]
		for i, u := range used {
			ms[i] = 1000 * (u.cpu.Seconds() - b.idleCPU[i]*took.Seconds()) / float64(*operations)
			total[i] += ms[i]
		}
		if min(ms[0], ms[1]) <= 0 {
			b.t.Errorf("a %s costs nothing, so the idle measurement included other work; raise -settle", name)
		}
		b.t.Logf("%s, round %d: %.2f and %.2f ms, ratio %.2f", name, round+1, ms[0], ms[1], ms[1]/ms[0])
	}
	b.row("CPU per "+name+", ms", "%.2f", func(i int) float64 { return total[i] / float64(*rounds) })
}

func (b *bench) memory() {
	var anonymous, mapped, mount pair[float64]
	for i, s := range b.stores {
		anonymous[i], mapped[i] = memoryOf(b.t, s.osds[:]...)
		mount[i], _ = memoryOf(b.t, s.mountProc)
	}
	b.row("Memory per OSD, MiB", "%.0f", func(i int) float64 { return anonymous[i] / mib })
	b.row("Mapped files per OSD, MiB", "%.0f", func(i int) float64 { return mapped[i] / mib })
	b.row("Memory of the mount, MiB", "%.0f", func(i int) float64 { return mount[i] / mib })
}

// restarted is the OSD that start and catchUp stop.
const restarted = 2

func (b *bench) start() {
	var took, untilUp, untilClean pair[time.Duration]
	for i, s := range b.stores {
		s.stopOSD(restarted)
		start := time.Now()
		s.startOSD(restarted)
		s.await("the OSD is up", func(st status) bool { return st.up(restarted) })
		took[i], untilUp[i] = time.Since(start), cpuOf(b.t, s.osds[restarted])
		s.awaitClean()
		untilClean[i] = cpuOf(b.t, s.osds[restarted])
	}
	b.row("OSD start: time until up, s", "%.1f", func(i int) float64 { return took[i].Seconds() })
	b.row("OSD start: CPU until up, s", "%.2f", func(i int) float64 { return untilUp[i].Seconds() })
	b.row("OSD start: CPU until clean, s", "%.2f", func(i int) float64 { return untilClean[i].Seconds() })
}

func (b *bench) catchUp() {
	for _, s := range b.stores {
		s.stopOSD(restarted)
		s.delivered.Store(0)
	}
	b.run((*store).deliver)
	time.Sleep(2 * flushTime) // leaders trim their logs at a flush
	var used pair[usage]
	for i, s := range b.stores {
		s.startOSD(restarted)
		s.awaitClean()
		time.Sleep(flushTime)
		used[i] = usageOf(b.t, s.osds[restarted])
	}
	b.row("Catch-up: mail missed, MiB", "%.1f", func(i int) float64 { return float64(b.stores[i].delivered.Load()) / mib })
	b.row("Catch-up: received, MiB", "%.1f", func(i int) float64 { return float64(used[i].received) / mib })
	b.row("Catch-up: page cache dirtied, MiB", "%.1f", func(i int) float64 { return float64(used[i].dirtied) / mib })
	b.row("Catch-up: CPU of the OSD, s", "%.1f", func(i int) float64 { return used[i].cpu.Seconds() })
}
