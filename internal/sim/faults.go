package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"pillarbox/internal/sim/simnet"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// fault is a kind of fault. Its function returns when the fault is healed.
type fault struct {
	name   string
	inject func(*injection)
}

var faults = []fault{
	{"delay", (*injection).delay},
	{"loss", (*injection).loss},
	{"one-way partition", (*injection).partitionOneWay},
	{"broken link", (*injection).breakLink},
	{"isolation", (*injection).isolate},
	{"pause beyond the lease", (*injection).pauseMount},
	{"connection reset", (*injection).reset},
	{"OSD crash", (*injection).crashOSD},
	{"OSD crash at a write", (*injection).crashAtWrite},
	{"OSD restart", (*injection).restartOSD},
	{"power loss of all OSDs", (*injection).blackout},
	{"mount crash", (*injection).crashMount},
	{"reload", (*injection).reload},
	{"split", (*injection).split},
	{"OSD out and in", (*injection).takeOut},
	{"compression switch", (*injection).switchCompression},
	{"clock skew", (*injection).skewClock},
	{"slow disk", (*injection).slowDisk},
	{"full disk", (*injection).fillDisk},
	{"failing disk", (*injection).failDisk},
	{"damaged block", (*injection).damageBlock},
	{"damaged metadata", (*injection).damageMetadata},
	{"scrub", (*injection).scrubOSD},
	{"backup", (*injection).backUp},
}

// injection is one fault of a run.
type injection struct {
	*simulation
	name string
	rng  *rand.Rand

	// The targets are usually the two ends of an operation that has just begun.
	host *host
	node *osdNode

	length time.Duration
}

// injectFaults starts faults at random times, and returns when all are healed. Each run
// uses only some kinds, so that these meet each other more often.
func (s *simulation) injectFaults() {
	r := stream(s.opt.Seed, "faults")
	share, gap := pick(r, 0.15, 0.4, 1), pick[time.Duration](r, 2, 4, 8)*time.Second
	kinds := append(slices.DeleteFunc(slices.Clone(faults), func(fault) bool { return !chance(r, share) }), pick(r, faults...))
	if s.cfg.TwoServers {
		kinds = append(kinds, twoServerFaults...)
	}
	var running sync.WaitGroup
	for at := upTo(r, gap); at < faultTime; at += upTo(r, gap) {
		kind := pick(r, kinds...)
		in := &injection{simulation: s, name: kind.name, rng: rand.New(rand.NewPCG(r.Uint64(), 0))}
		running.Go(func() {
			time.Sleep(at)
			in.aim()
			kind.inject(in)
		})
	}
	time.Sleep(faultTime)
	running.Wait()
}

func (in *injection) aim() {
	r := in.rng
	in.length = upTo(r, 300*time.Millisecond, 3*time.Second, 15*time.Second, 25*time.Second)
	in.host, in.node = pick(r, in.hosts...), pick(r, in.osds...)
	aimed, lag := chance(r, 0.7), upTo(r, 0, 4*in.cfg.Latency, 30*time.Millisecond)
	for anyMount, timeout := chance(r, 0.5), time.After(2*time.Second); ; {
		select {
		case a := <-in.activity:
			if aimed && !anyMount && !a.delegated {
				continue
			}
			if aimed {
				in.host, in.node = in.hosts[a.host], in.leaderOf(a.account)
			}
			time.Sleep(lag)
		case <-timeout:
		}
		return
	}
}

// leaderOf falls back to the random target.
func (in *injection) leaderOf(a *account) *osdNode {
	pg := in.clusterMap().Group(a.volume())
	for _, n := range in.osds {
		if !n.faulted.TryLock() {
			continue
		}
		_, _, err := n.osd().Members(in.ctx, pg)
		n.faulted.Unlock()
		if err == nil {
			return n
		}
	}
	return in.node
}

func (in *injection) begin(format string, args ...any) {
	in.trace.add(faultEvent, "%s: %s", in.name, fmt.Sprintf(format, args...))
	in.trace.count("fault: " + in.name)
}

// last waits for the length of the fault.
func (in *injection) last(target string) {
	time.Sleep(in.length)
	in.trace.add(faultEvent, "end of %s: %s", in.name, target)
}

// link returns two nodes of the network, in either order.
func (in *injection) link() (from, to string) {
	mount := in.host.proc.Load().name
	from = pick(in.rng, in.node.name, in.node.name, mount)
	to = pick(in.rng, mount, in.osds[(in.node.id+1+in.rng.IntN(len(in.osds)-1))%len(in.osds)].name, monitorName, "")
	if from == to {
		to = in.node.name
	}
	if chance(in.rng, 0.5) {
		return to, from
	}
	return from, to
}

func (in *injection) disturb(faults ...simnet.Fault) {
	in.begin("%+v", faults)
	defer in.net.Inject(faults...)()
	in.last(fmt.Sprintf("%q to %q", faults[0].From, faults[0].To))
}

func (in *injection) delay() {
	from, to := in.link()
	in.disturb(simnet.Fault{From: from, To: to, Delay: upTo(in.rng, 50*time.Millisecond, time.Second, 3*time.Second)})
}

func (in *injection) loss() {
	from, to := in.link()
	in.disturb(simnet.Fault{From: from, To: to, Loss: pick(in.rng, 0.05, 0.3)})
}

func (in *injection) partitionOneWay() {
	from, to := in.link()
	in.disturb(simnet.Fault{From: from, To: to, Block: true})
}

func (in *injection) breakLink() {
	a, b := in.link()
	in.disturb(simnet.Fault{From: a, To: b, Block: true}, simnet.Fault{From: b, To: a, Block: true})
}

// isolate looks like a pause to the other nodes, because the traffic arrives afterwards.
func (in *injection) isolate() {
	mount := in.host.proc.Load().name
	node := pick(in.rng, in.node.name, in.node.name, mount, mount, monitorName)
	in.disturb(simnet.Fault{From: node, Block: true}, simnet.Fault{To: node, Block: true})
}

// pauseMount isolates a mount in the middle of its work until its lease has expired.
func (in *injection) pauseMount() {
	mount := in.host.proc.Load().name
	in.length = objstore.GracePeriod + upTo(in.rng, 5*time.Second)
	defer in.net.Inject(simnet.Fault{To: mount, Block: true})()
	time.Sleep(upTo(in.rng, 0, 100*time.Millisecond)) // some requests still arrive, and lose their responses
	in.disturb(simnet.Fault{From: mount, Block: true}, simnet.Fault{To: mount, Block: true})
}

func (in *injection) reset() {
	node := pick(in.rng, in.node.name, in.host.proc.Load().name)
	in.begin("%s", node)
	in.net.Reset(node)
}

type tryLocker interface {
	TryLock() bool
	Unlock()
}

// exclusive calls fn unless another fault has the target.
func exclusive(target tryLocker, fn func()) {
	if target.TryLock() {
		defer target.Unlock()
		fn()
	}
}

// crash kills an OSD and restarts it. A host without power does not refuse connections.
func (in *injection) crash(n *osdNode, powerLoss bool, r *rand.Rand) {
	heal := func() {}
	if powerLoss {
		heal = in.net.Isolate(n.name)
	}
	n.kill(powerLoss)
	in.last(n.name)
	heal()
	n.restart(r)
}

func (in *injection) crashOSD() {
	exclusive(&in.node.faulted, func() {
		powerLoss := chance(in.rng, 0.5)
		in.begin("%s, power loss %t", in.node.name, powerLoss)
		in.crash(in.node, powerLoss, in.rng)
	})
}

// crashAtWrite falls between two steps of a flush or a transfer more often than a crash at a random time.
func (in *injection) crashAtWrite() {
	exclusive(&in.node.faulted, func() {
		powerLoss := chance(in.rng, 0.7)
		in.node.disk.StopAfter(in.rng.IntN(pick(in.rng, 10, 100)))
		select {
		case <-in.node.disk.Stopped():
		case <-time.After(5 * time.Second):
		}
		in.begin("%s, power loss %t", in.node.name, powerLoss)
		in.crash(in.node, powerLoss, in.rng)
	})
}

func (in *injection) restartOSD() {
	exclusive(&in.node.faulted, func() {
		in.begin("%s", in.node.name)
		in.node.shutDown()
		in.last(in.node.name)
		in.node.restart(in.rng)
	})
}

func (in *injection) blackout() {
	in.begin("for %v", in.length)
	in.cutPower(in.osds)
}

func (in *injection) cutPower(targets []*osdNode) {
	var nodes sync.WaitGroup
	for _, n := range targets {
		r := rand.New(rand.NewPCG(in.rng.Uint64(), 0))
		nodes.Go(func() { exclusive(&n.faulted, func() { in.crash(n, true, r) }) })
	}
	nodes.Wait()
}

func (in *injection) crashMount() {
	exclusive(&in.host.faulted, func() {
		p, powerLoss := in.host.proc.Load(), chance(in.rng, 0.5)
		in.begin("%s, power loss %t", p.name, powerLoss)
		if powerLoss {
			in.net.Isolate(p.name) // for good; its successor has another name
		}
		p.kill(powerLoss)
		in.last(p.name)
		in.host.start()
	})
}

func (in *injection) reload() {
	exclusive(&in.host.faulted, func() {
		p, gap := in.host.proc.Load(), upTo(in.rng, 50*time.Millisecond, 50*time.Millisecond, 2*time.Second, 12*time.Second)
		in.begin("%s, with a gap of %v", p.name, gap)
		if err := p.reload(gap); err != nil {
			in.trace.add(faultEvent, "%s restarts after a failed reload: %v", p.name, err)
			p.kill(false)
			in.host.start()
		}
	})
}

// administer runs an admin command, and reports whether the monitor has accepted it. It
// refuses those that are unsafe while OSDs are down.
func administer[Req, Res any](in *injection, c monapi.Command[Req, Res], req Req) bool {
	line, err := command(in.simulation, c, req)
	if errors.Is(err, objstore.NotPermitted) {
		in.trace.add(faultEvent, "the monitor refuses '%s': %v", line, err)
		return false
	}
	in.must(line, err)
	in.begin("%s", line)
	return true
}

// maxPGs keeps the cost of Raft's heartbeats low.
const maxPGs = 8

func (in *injection) split() {
	exclusive(&in.administering, func() {
		pool := in.clusterMap().Pool(pick(in.rng, metaPool, metaPool, dataPool))
		pgs := max(pool.PGs, pool.TargetPGs) + 1 + in.rng.IntN(2)
		if pgs <= maxPGs && administer(in, monapi.PoolSet, monapi.PoolChange{Pool: pool.Name, Setting: monapi.PoolPGs, Value: strconv.Itoa(pgs)}) {
			in.must(command(in.simulation, monapi.BalancerOn, monapi.None{})) // it places the new groups
		}
	})
}

// takeOut sometimes crashes the OSD while it removes or receives its replicas.
func (in *injection) takeOut() {
	target := monapi.OSDs{OSDs: []monapi.OSD{monapi.OSD(in.node.name)}}
	if !administer(in, monapi.OSDOut, target) {
		return
	}
	if chance(in.rng, 0.25) {
		in.crashAtWrite()
	} else {
		in.last(in.node.name)
	}
	in.must(command(in.simulation, monapi.OSDIn, target))
	if chance(in.rng, 0.25) {
		in.crashAtWrite()
	}
}

func (in *injection) switchCompression() {
	administer(in, pick(in.rng, monapi.CompressionOn, monapi.CompressionOff), monapi.None{})
}

func (in *injection) skewClock() {
	offset := upTo(in.rng, 5*time.Second, time.Minute, 48*time.Hour)
	if in.cfg.Trash > 0 { // a wrong clock delays the expiry of trash by its error, and a run waits for that
		offset %= time.Minute
	}
	offset *= pick[time.Duration](in.rng, 1, -1)
	in.begin("%s by %v", in.node.name, offset)
	in.node.hook.SetClockOffset(offset)
	in.last(in.node.name)
	in.node.hook.SetClockOffset(0)
}

func (in *injection) scrubOSD() {
	exclusive(&in.node.faulted, func() {
		in.begin("%s", in.node.name)
		_, err := in.node.scrub()
		in.trace.add(faultEvent, "end of scrub: %s, error %v", in.node.name, err)
	})
}

func (in *injection) backUp() {
	exclusive(&in.backups.running, func() {
		in.begin("started")
		err := in.simulation.backUp(in.rng)
		in.trace.add(faultEvent, "end of backup: error %v", err)
	})
}
