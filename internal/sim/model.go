package sim

import (
	"sync"

	"pillarbox/objstore"
)

// model knows what the store has promised, following docs/design/consistency.md:
//
//   - A synced change is never lost, nor is a file that was created and closed.
//   - An acknowledged change is visible on every host. It may be lost only if its mount
//     is killed or reports the loss, and only until another host has seen it.
//   - A change of names that fails has no effect, unless it has used the full timeout or its mount
//     is killed. Such a change, and a failed write, may take effect at any later time.
//
// Its methods are safe for concurrent use.
type model struct {
	fail func(subject, format string, args ...any)

	domain objstore.Ino

	mu       sync.Mutex // guards the accounts too; never held across a system call
	accounts []*account // fixed once the hosts have started
	inodes   map[objstore.Ino]*message
	losses   []loss
}

func newModel(fail func(subject, format string, args ...any)) *model {
	return &model{fail: fail, inodes: map[objstore.Ino]*message{}}
}

// account is a Maildir with one log file.
type account struct {
	name                     string
	root, tmp, new, cur, log objstore.Ino

	messages []*message
	newest   *message // by inode number
	records  []*record
}

func (a *account) volume() objstore.VolumeID { return a.root.Volume() }

// origin identifies the mount that made a change.
type origin struct {
	proc *process
	vol  objstore.VolumeID
	lost uint64 // its count of losses before the change
}

func originOf(p *process, a *account) origin { return origin{p, a.volume(), p.lost(a.volume())} }

// reportedLoss reports whether the mount has died, or has admitted a loss since the change.
func (o origin) reportedLoss() bool { return o.proc.lost(o.vol) > o.lost || o.proc.killed() }

// loss is an acknowledged change that was found missing. Its mount may learn of that later.
type loss struct {
	origin
	subject string
}

// checkLosses requires an excuse for each loss. Every mount must have used every account
// since the faults ended.
func (m *model) checkLosses() (excused int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.losses {
		if !l.reportedLoss() {
			m.fail(l.subject, "%s: a change that %s acknowledged was missing later, and that mount has reported no loss", l.subject, l.proc.name)
		}
	}
	return len(m.losses)
}
