//go:build scale

package scale

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// store is a loaded cluster and a mount of it.
type store struct {
	*cluster
	size
	mountDir  string
	mountProc *harness.Process

	order     []int        // all accounts, shuffled
	visits    atomic.Int64 // the position in order
	delivered atomic.Int64 // bytes
	bodies    []byte
}

// openStore starts the cluster in dir and loads the accounts that it lacks.
func openStore(t *testing.T, dir string, s size) *store {
	c := startCluster(t, dir)
	if c.load(s) {
		// Measure new processes, as a run on a kept store does.
		for _, p := range c.osds {
			check(t, p.Stop())
		}
		c.await("the OSDs are down", func(s status) bool { return s.Health != "" && !s.up(0) && !s.up(1) && !s.up(2) })
		for i := range c.osds {
			c.startOSD(i)
		}
		c.awaitClean()
	}
	return &store{cluster: c, size: s, order: rand.Perm(s.accounts), bodies: body(128 << 10)}
}

// processes lists everything that serves the store.
func (s *store) processes() []*harness.Process {
	return append([]*harness.Process{s.mon, s.mountProc}, s.osds[:]...)
}

// nextAccount returns the account that was unused for longest, so that caches do
// not favor the small store.
func (s *store) nextAccount() (account int, maildir string) {
	account = s.order[int(s.visits.Add(1))%len(s.order)]
	return account, filepath.Join(s.mountDir, domainName(account), accountName(account), "Maildir")
}

// deliver stores a message as Postfix does. Every 20th goes to the data pool.
func (s *store) deliver(i int) error {
	_, maildir := s.nextAccount()
	data := s.bodies
	if i%20 != 0 {
		data = data[:4<<10+i*7919%(32<<10)]
	}
	name := fmt.Sprintf("%d.R%016x.mail.example", time.Now().Unix(), rand.Uint64())
	tmp := filepath.Join(maildir, "tmp", name)
	f, err := os.OpenFile(tmp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	s.delivered.Add(int64(len(data)))
	return errors.Join(err, f.Sync(), f.Close(), os.Link(tmp, filepath.Join(maildir, "new", name)), os.Remove(tmp))
}

// lookUp finds a loaded message by its path and checks its size.
func (s *store) lookUp(int) error {
	account, maildir := s.nextAccount()
	m := account*s.perAccount + rand.N(s.perAccount)
	name := filepath.Join(maildir, "cur", messageName(m))
	info, err := os.Lstat(name)
	if err == nil && info.Size() != int64(bodySize(m)) {
		err = fmt.Errorf("%s has %d bytes, want %d", name, info.Size(), bodySize(m))
	}
	return err
}
