package cluster

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestHistoriesInTurns is TestHistories with one host at work at a time. The pauses are near
// the idle time, so that releases and recalls race with operations.
func TestHistoriesInTurns(t *testing.T) {
	testHistoriesWith(t, inTurns, func(b *broken, hosts []*host) []func() string {
		return []func() string{
			b.killOSD, b.freezeOSD, b.partOSD, b.partMount, b.freezeMount,
			func() string { return b.killMount(hosts) },
			func() string { return b.reloadAll(hosts) },
		}
	})
}

const (
	// The back-off soon stops the releases in an account, so the hosts move on to another.
	turnAccounts    = 8
	turnsPerAccount = 6
)

// turns says which host may work.
type turns struct {
	host     atomic.Int32               // its ID, or -1 in a pause
	accounts atomic.Pointer[[][]string] // the directories of each account of the present round
}

func (t *turns) allows(on *host) bool { return t == nil || int(t.host.Load()) == on.id }

func (h *histories) newTurnAccounts(b *broken, on *host, round int) {
	h.t.Helper()
	accounts := make([][]string, turnAccounts)
	for k := range accounts {
		accounts[k] = makeHistoryDirs(b, on, historyHosts, func(i int) string { return fmt.Sprintf("example.org/turns%d.%d/%d", round, k, i) })
	}
	h.turns.accounts.Store(&accounts)
	h.dirs.Store(&accounts[0])
}

// passTurns passes the turn to another host until the test is over.
func (h *histories) passTurns(r *rand.Rand) {
	sleep := func(least, most int) { time.Sleep(time.Duration(least+r.IntN(most-least)) * time.Millisecond) }
	for n, on := 0, 0; !h.over.Load(); n++ {
		h.dirs.Store(&(*h.turns.accounts.Load())[n/turnsPerAccount%turnAccounts])
		on = (on + 1 + r.IntN(historyHosts-1)) % historyHosts
		h.turns.host.Store(int32(on))
		sleep(10, 200)
		h.turns.host.Store(-1)
		sleep(0, 80)
	}
}

// awaitReleases waits until hosts that take turns have made n more releases.
func (h *histories) awaitReleases(b *broken, n uint64) {
	h.t.Helper()
	if h.turns == nil {
		return
	}
	releases := func() (sum uint64) {
		for i := range historyHosts {
			sum += harness.ClientStats(h.t, b.path(fmt.Sprint("client.mx", i))).Releases
		}
		return sum
	}
	before := releases()
	harness.Eventually(h.t, "the hosts release accounts", func() bool { return releases() >= before+n })
}
