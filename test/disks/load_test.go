//go:build scale

package disks

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/test/harness"
)

const deliverySize = 4000

// deliver stores a message as Postfix does.
func deliver(dir string, size int) error {
	id := rand.Uint64()
	name := fmt.Sprintf("%d.R%016x.mail.example", time.Now().Unix(), id)
	tmp := filepath.Join(dir, "tmp", name)
	if err := writeSynced(tmp, harness.Incompressible(byte(id), size)); err != nil {
		return err
	}
	return errors.Join(os.Link(tmp, filepath.Join(dir, "new", name)), os.Remove(tmp))
}

// load delivers to random accounts.
type load struct {
	root              string
	accounts, workers int
	pause             time.Duration // of a worker, after each delivery
}

// lightLoad uses a few accounts, and warms them so that consecutive measurements are comparable.
func lightLoad(t *testing.T, root string) load {
	l := load{root: root, accounts: 16, workers: 1, pause: 100 * time.Millisecond}
	l.warm(t)
	return l
}

// warm creates the accounts if necessary, and delivers once to each.
func (l load) warm(t *testing.T) {
	for account := range l.accounts {
		dir := maildir(l.root, account)
		check(t, errors.Join(os.MkdirAll(dir+"/tmp", 0o700), os.MkdirAll(dir+"/new", 0o700), deliver(dir, deliverySize)))
	}
}

// during delivers while work runs. A failed delivery fails the test, but does not end it.
func (l load) during(t *testing.T, work func()) (times latencies) {
	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	var mu sync.Mutex
	defer func() { stop(); workers.Wait(); slices.Sort(times) }()
	for range l.workers {
		workers.Go(func() {
			for more := true; more; more = wait.Sleep(ctx, l.pause) == nil && ctx.Err() == nil {
				start := time.Now()
				err := deliver(maildir(l.root, rand.N(l.accounts)), deliverySize)
				mu.Lock()
				times = append(times, time.Since(start).Seconds()*1000)
				mu.Unlock()
				if err != nil {
					t.Errorf("delivery: %v", err)
					return
				}
			}
		})
	}
	work()
	return
}

// alone delivers for the length of a sample.
func (l load) alone(t *testing.T) latencies { return l.during(t, func() { time.Sleep(*sample) }) }

// latencies are sorted milliseconds.
type latencies []float64

func (l latencies) median() float64 { return l[len(l)/2] }

func (l latencies) String() string {
	return fmt.Sprintf("median %.1f ms, longest %.0f ms of %d", l.median(), l[len(l)-1], len(l))
}

func reportSlowdown(idle, busy latencies) {
	report("the median delivery takes %.2f times as long: %v; idle: %v", busy.median()/idle.median(), busy, idle)
}
