package cluster

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"pillarbox/test/harness"

	"golang.org/x/sys/unix"
)

// post delivers, moves and removes messages while things break, and knows of each
// what has to be found in the end.
type post struct {
	t       *testing.T
	domain  string        // the directory of the accounts
	pause   time.Duration // the longest wait of a worker between two deliveries
	mu      sync.Mutex
	changed *sync.Cond // on mu: a delivery has ended
	letters []*letter
	tried   int            // deliveries
	acked   map[string]int // of them, by worker
	failed  map[syscall.Errno]int
	longest time.Duration // an acknowledged one took
	over    bool
	wg      sync.WaitGroup
}

// letter is a message. It is under one of its names, and under none only if it
// may be gone; what a failed call has done is not known.
type letter struct {
	sum   [32]byte
	size  int
	first string   // the name under which it was delivered
	names []string // below the mount; none: it was removed
	gone  bool     // it may be
}

func newPost(t *testing.T) *post {
	p := &post{t: t, domain: "example.org", acked: map[string]int{}, failed: map[syscall.Errno]int{}}
	p.changed = sync.NewCond(&p.mu)
	t.Cleanup(p.end)
	return p
}

// work begins some workers on a mount, each with a mailbox of its own.
func (p *post) work(mount, name string, workers int, seed uint64) {
	p.t.Helper()
	for w := range workers {
		user := filepath.Join(p.domain, fmt.Sprint(name, "-", w))
		for _, sub := range []string{"tmp", "new", "cur"} {
			if err := os.MkdirAll(filepath.Join(mount, user, sub), 0o755); err != nil {
				p.t.Fatal(err)
			}
		}
		r := rand.New(rand.NewPCG(seed, uint64(w)))
		p.repeat(user, func(i int) { p.one(r, mount, user, fmt.Sprint(i)) })
	}
}

// repeat runs a worker until end. Each step must report its delivery to count.
func (p *post) repeat(worker string, step func(i int)) {
	p.note(func() { p.acked[worker] = 0 })
	p.wg.Go(func() {
		for i := 0; !p.ended(); i++ {
			step(i)
			time.Sleep(rand.N(p.pause + 1))
		}
	})
}

// count records the outcome of a delivery that began at start.
func (p *post) count(worker string, start time.Time, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tried++
	if ok {
		p.acked[worker]++
		p.longest = max(p.longest, time.Since(start))
	}
	p.changed.Broadcast()
}

func (p *post) ended() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.over
}

func (p *post) end() {
	p.mu.Lock()
	p.over = true
	p.mu.Unlock()
	p.wg.Wait()
}

// one delivers a message, and reads, moves or removes it sometimes.
func (p *post) one(r *rand.Rand, mount, user, name string) {
	data := body(r)
	l := &letter{sum: sha256.Sum256(data), size: len(data)}
	start := time.Now()
	ok := p.deliver(l, mount, user, name, data)
	p.count(user, start, ok)
	if !ok {
		return
	}
	full := func(name string) string { return filepath.Join(mount, name) }
	switch was := l.names[0]; r.IntN(4) {
	case 0:
		to := filepath.Join(user, "cur", name+":2,S")
		p.note(func() { l.names = []string{was, to} })
		if p.did(os.Rename(full(was), full(to))) && p.did(syncDir(filepath.Dir(full(to)))) {
			p.note(func() { l.names = []string{to} })
		}
	case 1:
		p.note(func() { l.gone = true })
		if p.did(unix.Unlink(full(was))) && p.did(syncDir(filepath.Dir(full(was)))) {
			p.note(func() { l.names = nil })
		}
	case 2:
		if b, err := os.ReadFile(full(was)); p.did(err) && sha256.Sum256(b) != l.sum {
			p.t.Errorf("%s: read other content than was delivered", was)
		}
	}
}

// syncDir makes sure that what was renamed or removed stays so: a host that dies or is cut off may lose
// what it did last, and is told so here.
func syncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// deliver does as Postfix does.
func (p *post) deliver(l *letter, mount, user, name string, data []byte) bool {
	tmp, path := filepath.Join(mount, user, "tmp", name), filepath.Join(user, "new", name)
	f, err := os.OpenFile(tmp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if !p.did(err) {
		return false
	}
	_, err = f.Write(data)
	if !p.did(errors.Join(err, f.Sync(), f.Close())) {
		return false
	}
	p.note(func() {
		l.first, l.names, l.gone = path, []string{path}, true
		p.letters = append(p.letters, l)
	})
	if !p.did(os.Link(tmp, filepath.Join(mount, path))) {
		return false
	}
	p.note(func() { l.gone = false })
	p.did(unix.Unlink(tmp)) // os.Remove would try rmdir after a failure
	return true
}

func (p *post) note(fn func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fn()
}

// did says whether a call succeeded. It may fail for what is broken, and for
// nothing else.
func (p *post) did(err error) bool {
	if err == nil {
		return true
	}
	errno := syscall.Errno(0)
	call, _ := errors.AsType[*os.PathError](err)
	deferredWrite := call != nil && call.Op == "write" && call.Err == syscall.ESTALE // write's result in an outage
	lock, _ := errors.AsType[*os.SyscallError](err)
	deferredLock := lock != nil && strings.Contains(lock.Syscall, "lock ") && lock.Err == syscall.ESTALE
	if !errors.As(err, &errno) || errno != syscall.EIO && errno != syscall.EAGAIN && errno != syscall.ENOSPC && !deferredWrite && !deferredLock {
		p.t.Error(err)
	}
	p.note(func() { p.failed[errno]++ })
	return false
}

// goesAbout waits until some deliveries have ended, well or not, but no longer
// than a time.
func (p *post) goesAbout(n int, limit time.Duration) {
	timer := time.AfterFunc(limit, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		n = 0
		p.changed.Broadcast()
	})
	defer timer.Stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	for from := p.tried; p.tried-from < n; {
		p.changed.Wait()
	}
}

// goesOn waits until every worker has delivered more.
func (p *post) goesOn(c *cluster, what string) {
	p.t.Helper()
	p.mu.Lock()
	want := map[string]int{}
	for user, n := range p.acked {
		want[user] = n + 2
	}
	p.mu.Unlock()
	harness.Eventually(c.t, "every mailbox gets mail "+what, func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		for user, n := range want {
			if p.acked[user] < n {
				return false
			}
		}
		return true
	})
}

func (p *post) String() string {
	acked := 0
	for _, n := range p.acked {
		acked += n
	}
	return fmt.Sprintf("%d of %d deliveries acknowledged, the longest after %v; failed calls: %v", acked, p.tried, p.longest.Round(time.Millisecond), p.failed)
}

// verify compares what a mount shows with what has to be there.
func (p *post) verify(mount string) {
	p.t.Helper()
	found := map[string]bool{}
	err := filepath.WalkDir(filepath.Join(mount, p.domain), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && filepath.Base(filepath.Dir(path)) != "tmp" {
			rel, _ := filepath.Rel(mount, path)
			found[rel] = true
		}
		return err
	})
	if err != nil {
		p.t.Errorf("look at all mail: %v", err)
	}
	for _, l := range p.letters {
		there := slices.DeleteFunc(slices.Clone(l.names), func(name string) bool { return !found[name] })
		if len(there) > 1 || len(there) == 0 && len(l.names) > 0 && !l.gone {
			p.t.Errorf("%s: a message of the names %q has %q", mount, l.names, there)
		}
		for _, name := range there {
			delete(found, name)
			if b, err := os.ReadFile(filepath.Join(mount, name)); err != nil || sha256.Sum256(b) != l.sum {
				p.t.Errorf("%s/%s: other content than was delivered, %v", mount, name, err)
			}
		}
	}
	for name := range found {
		p.t.Errorf("%s/%s is there, and should not be", mount, name)
	}
}
