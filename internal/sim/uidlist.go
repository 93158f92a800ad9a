package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/core/maildir"
)

const (
	uidListEvery = 11 // seeds that are a multiple of it have two hosts on one UID list

	// A run has more than minFaults only until it has counted both results of a kick.
	minFaults, maxFaults = 10, 45
	sessionKilled        = "fencing: a session is killed"
	barredRefused        = "fencing: a barred process is refused"
)

// Half of the faults take the lock from its owner.
var (
	leaseFault  = fault{"pause beyond the lease", (*injection).pauseMount}
	otherFaults = []fault{
		{"isolation", (*injection).isolate},
		{"one-way partition", (*injection).partitionOneWay},
		{"connection reset", (*injection).reset},
		{"OSD crash", (*injection).crashOSD},
		{"mount crash", (*injection).crashMount},
	}
)

func (c *config) planUIDList(r *rand.Rand) {
	c.Rewrites = pick(r, 0, 0.4) // a late append does no harm to a list that has been replaced
	c.UIDList, c.Hosts, c.Accounts, c.Workers = true, 2, 1, min(c.Workers, 2)
	c.MetaPGs, c.StandbyOSDs, c.TierAge, c.Quota, c.Shipped = 1, 0, 0, false, false
}

// runUIDList has Dovecot assign UIDs on two hosts, through the mount's real fencing. Each fault
// hits a process that holds the lock of the UID list.
func (s *simulation) runUIDList() {
	s.startHosts()
	s.phase("inject faults")
	r := stream(s.opt.Seed, "faults")
	for n := range maxFaults {
		if counts := s.trace.counted(); n >= minFaults && counts[sessionKilled] > 0 && counts[barredRefused] > 0 {
			break
		}
		kind, owner := pick(r, leaseFault, pick(r, otherFaults...)), <-s.activity
		in := &injection{simulation: s, name: kind.name, rng: r, host: s.hosts[owner.host], node: pick(r, s.osds...)}
		in.node, in.length = in.leaderOf(owner.account), upTo(r, 3*time.Second, 20*time.Second)
		time.Sleep(upTo(r, 0, 4*s.cfg.Latency))
		kind.inject(in)
		time.Sleep(upTo(r, 8*time.Second))
	}
	s.phase("all faults are healed")
	healed := len(s.uids.acknowledged())
	for _, h := range s.hosts {
		s.await(fmt.Sprint("assign a UID on host ", h.id), time.Second, func() error {
			if !slices.ContainsFunc(s.uids.acknowledged()[healed:], func(a assignment) bool { return a.host == h.id }) {
				return errors.New("none since the last fault")
			}
			return nil
		})
	}
	for _, h := range s.hosts {
		h.stopping.Store(true)
	}
	for _, h := range s.hosts {
		h.workers.Wait()
	}
	p := s.startProcess("client.check", stack.Options{})
	a, err := p.lookup(s.model.accounts[0].root, maildir.UIDListFile)
	s.must("find the UID list", err)
	list, err := p.readFile(a.Ino)
	s.must("read the UID list", err)
	s.checkUIDList(s.uids.acknowledged(), string(list), p.name)
}

// assignment is a UID that an IMAP client may have seen.
type assignment struct {
	uid     int
	message string
	host    int
}

func (a assignment) line() string { return fmt.Sprintf("%d :%s\n", a.uid, a.message) }

// uidModel has the assignments that were synced.
type uidModel struct {
	mu   sync.Mutex
	list []assignment // only grows
}

func (m *uidModel) acknowledge(a assignment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.list = append(m.list, a)
}

func (m *uidModel) acknowledged() []assignment {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.list
}

// checkUIDList requires that each UID still belongs to its message. Line N has the UID N.
func (s *simulation) checkUIDList(want []assignment, list, reader string) {
	lines := slices.Collect(strings.Lines(list))
	for _, a := range want {
		if a.uid > len(lines) {
			s.fail("", "%s finds only %d UIDs, but %s has received UID %d", reader, len(lines), a.message, a.uid)
		}
		if found := lines[a.uid-1]; found != a.line() {
			s.fail("", "%s finds %q in the UID list, but %s has received UID %d", reader, found, a.message, a.uid)
		}
	}
}
