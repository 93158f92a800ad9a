package cluster

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"pillarbox/test/harness"

	"github.com/anishathalye/porcupine"
	"golang.org/x/sys/unix"
)

// TestHistories has clients on three hosts act at random on the same few names while
// OSDs and hosts are killed, frozen and cut off. What those of each host were told, with
// when, must be what one filesystem could have said that all changes were made in.
func TestHistories(t *testing.T) { testHistories(t, simultaneously) }

// TestHistoriesThroughSplits is TestHistories with each fault in the middle of a split.
func TestHistoriesThroughSplits(t *testing.T) { testHistories(t, throughSplits) }

// TestHistoriesThroughFailover is the short form of TestHistories. Its only fault is the
// death of the OSD that leads one of the accounts.
func TestHistoriesThroughFailover(t *testing.T) {
	checkHistories(t, simultaneously, 1, func(b *broken, hosts []*host) []func() string {
		return []func() string{func() string { return b.killLeader(hosts[0].point + "/example.org/user0") }}
	})
}

// killLeader kills the first OSD of a path's metadata group, which leads it in a healthy cluster.
func (b *broken) killLeader(path string) string { return b.killed(b.osds[b.preferredLeader(path)]) }

func (c *cluster) preferredLeader(path string) int {
	var where struct{ Meta struct{ OSDs []int } }
	succeeds(c.t, json.Unmarshal([]byte(c.run("where", "--format", "json", path)), &where))
	return where.Meta.OSDs[0]
}

// historyMode is how the clients of a history test work.
type historyMode int

const (
	simultaneously historyMode = iota
	throughSplits
	withSplitFaults // simultaneously, and a fault may begin a split
	inTurns
)

// historySplit is how many groups a split adds: one full batch.
const historySplit = 32

func testHistories(t *testing.T, mode historyMode) {
	testHistoriesWith(t, mode, func(b *broken, hosts []*host) []func() string {
		return []func() string{b.killOSD, b.partMount, b.freezeOSD, func() string { return b.killMount(hosts) }, b.partOSD, b.freezeMount, b.deafOSD, b.muteOSD}
	})
}

func testHistoriesWith(t *testing.T, mode historyMode, faultsOf func(*broken, []*host) []func() string) {
	harness.Long(t)
	checkHistories(t, mode, *historyRounds, faultsOf)
}

// checkHistories injects one fault in each round.
func checkHistories(t *testing.T, mode historyMode, rounds int, faultsOf func(*broken, []*host) []func() string) {
	seed := harness.Seed(t)
	b := &broken{cluster: bareCluster(t), r: rand.New(rand.NewPCG(seed, 0))}
	b.net = harness.NewNetwork(t)
	b.startWithGroups(fewGroups)
	if mode == throughSplits || mode == withSplitFaults {
		b.startWithGroups(historySplit) // a batch at most doubles the number
	}
	b.found(3)
	b.mons, b.osds = b.all[:1:1], b.all[1:4:4]
	b.healthy(3)
	h := &histories{t: t, began: time.Now(), done: map[string][]porcupine.Operation{}, inos: map[uint64]string{}}
	var hosts []*host
	options := []string{"timeout=10s"}
	if mode == withSplitFaults { // reloads must succeed, and a split group waits 10 s for a killed worker
		options = nil
	}
	for i := range historyHosts {
		point, d := b.cluster.mount(fmt.Sprint("mx", i), options...)
		hosts, b.mounts = append(hosts, &host{id: i, point: point}), append(b.mounts, d)
	}
	if mode == inTurns {
		h.turns = &turns{}
	}
	h.newDirs(b, hosts[0], 0)
	var clients sync.WaitGroup
	if mode == inTurns {
		clients.Go(func() { h.passTurns(rand.New(rand.NewPCG(seed, historyClients+1))) })
	}
	for id := range historyClients {
		c := h.newHistorian(id, hosts[id%historyHosts], rand.New(rand.NewPCG(seed, uint64(id)+1)))
		clients.Go(c.run)
	}
	h.goOn(b, "at first")
	h.awaitReleases(b, 20)
	faults := faultsOf(b, hosts)
	b.r.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for round := range rounds {
		h.newDirs(b, hosts[0], round+1)
		h.awaitReleases(b, 2)
		if mode == throughSplits {
			b.beginSplit(b.groupCount("meta") + historySplit)
		}
		t.Logf("%s: %s", time.Now().Format(time.TimeOnly), faults[round%len(faults)]())
		h.goAbout(300, time.Duration(2+b.r.IntN(3))*time.Second)
		if round%4 == 3 { // longer than a lease
			h.goAbout(1000, 12*time.Second)
		}
		for _, repair := range b.repair {
			repair()
		}
		b.repair = nil
		h.goOn(b, "after it was repaired")
	}
	h.awaitReleases(b, 2)
	h.over.Store(true)
	clients.Wait()
	b.healthy(3)
	for _, on := range hosts {
		h.lookAtAll(on)
	}
	h.check()
	for _, d := range b.mounts {
		b.stop(d)
	}
}

// newDirs makes directories of two accounts, and has the clients go over to them.
func (h *histories) newDirs(b *broken, on *host, round int) {
	h.t.Helper()
	if h.turns != nil {
		h.newTurnAccounts(b, on, round)
		return
	}
	dirs := makeHistoryDirs(b, on, historyDirs, func(i int) string { return fmt.Sprintf("example.org/user%d/%d.%d", i%2, round, i) })
	h.dirs.Store(&dirs)
}

func makeHistoryDirs(b *broken, on *host, n int, keyOf func(int) string) (dirs []string) {
	b.t.Helper()
	for i := range n {
		key := keyOf(i)
		dir := filepath.Join(on.point, key)
		harness.Eventually(b.t, "a directory is made", func() bool {
			err := os.MkdirAll(dir, 0o755)
			for _, name := range []string{"attribute", "value"} {
				if err == nil {
					err = os.WriteFile(filepath.Join(dir, name), nil, 0o600)
				}
			}
			return err == nil
		})
		dirs = append(dirs, key)
	}
	return dirs
}

// goOn waits until every client has clear replies.
func (h *histories) goOn(b *broken, what string) {
	h.t.Helper()
	for id := range historyClients {
		from := h.clear[id].Load()
		harness.Eventually(b.t, fmt.Sprint("client ", id, " goes on ", what), func() bool { return h.clear[id].Load() > from+5 })
	}
}

// goAbout returns after so many clear replies, or some time.
func (h *histories) goAbout(acts int64, most time.Duration) {
	end := time.Now().Add(most)
	for from := h.all(); h.all() < from+acts && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
}

func (b *broken) freezeMount() string { return b.frozen(b.any(b.mounts)) }

// killMount kills a mount's process; later its host gets another.
func (b *broken) killMount(hosts []*host) string {
	i := b.r.IntN(len(hosts))
	on, d := hosts[i], b.mounts[i]
	on.dead.Store(true)
	d.Kill()
	b.later(func() {
		on.use.Lock()
		defer on.use.Unlock()
		if err := unix.Unmount(on.point, unix.MNT_DETACH); err != nil {
			b.t.Errorf("unmount %s: %v", on.point, err)
		}
		_, b.mounts[i] = b.cluster.mount(fmt.Sprint("mx", i), "timeout=10s")
		on.dead.Store(false)
	})
	return "kill -9 " + d.name
}

// lookAtAll adds to all histories what a host shows in the end.
func (h *histories) lookAtAll(on *host) {
	c := h.newHistorian(historyClients+on.id, on, rand.New(rand.NewPCG(0, 0)))
	for key := range h.done {
		dir := filepath.Join(on.point, key)
		if st, err := os.Stat(dir); err != nil || !st.IsDir() {
			continue
		}
		for n := range shared {
			c.look(key, dir, n)
		}
	}
}

// check finds histories that no filesystem has.
func (h *histories) check() {
	h.t.Helper()
	acts, unclear := 0, 0
	for key, list := range h.done {
		acts += len(list)
		for _, op := range list {
			if op.Output.(reply).err == errUnclear {
				unclear++
			}
		}
		for id := range historyHosts {
			switch seen := seenBy(id, list); porcupine.CheckOperationsTimeout(namesModel, seen, harness.Timeout) {
			case porcupine.Illegal:
				h.t.Errorf("%s: no filesystem has this history, of host %d:\n%s", key, id, story(seen))
			case porcupine.Unknown:
				h.t.Fatalf("%s: the check could not decide whether this history of host %d is linearizable:\n%s", key, id, story(seen))
			}
		}
	}
	h.t.Logf("%d acts, %d of them unclear, in %d histories", acts, unclear, len(h.done))
}

// story tells a history.
func story(list []porcupine.Operation) (s string) {
	for _, op := range list {
		a, r := op.Input.(act), op.Output.(reply)
		s += fmt.Sprintf("%12d %20d client %d: %v n%d to n%d %d: %d %v\n", op.Call, op.Return, op.ClientId, a.verb, a.name, a.to, a.ino, r.ino, r.err)
	}
	return s
}
