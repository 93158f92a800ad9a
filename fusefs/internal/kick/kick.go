// Package kick stops a Dovecot process from changing an account in which it has lost a lock or a change.
//
// Dovecot recovers from a crash, but not from such an error. It closes the index log, continues with an
// incomplete copy in memory, and later replaces the index and the UID list by what it remembers. After
// losing the lock of the UID list, it still enters its UIDs into the index.
package kick

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"sync"
	"syscall"
	"time"

	"pillarbox/objstore"
)

// Table has the kicked processes. The zero value is empty.
type Table struct {
	// Lifted is called before the bar of a running process ends. It may be nil.
	Lifted func(pid uint32, vol objstore.VolumeID)

	mu     sync.RWMutex // a leaf
	kicked map[user]*os.Process
}

// user is a process in an account. Dovecot's processes have one thread.
type user struct {
	pid uint32
	vol objstore.VolumeID
}

// Kick bars a process of Dovecot from a volume, and ignores other processes. It also kills a
// session, and reports that, because the session cannot release its lock files. Delivery agents get
// no signal: Exim would bounce the message, and LMTP would fail the recipients that it has served.
// The process must be waiting for the mount, so that its ID is still its own.
func (t *Table) Kick(log *slog.Logger, pid uint32, vol objstore.VolumeID) (killed bool) {
	caller := identify(pid)
	if caller == nil || t.Check(pid, vol) != nil {
		return false
	}
	p, _ := os.FindProcess(int(pid)) // never fails on Linux
	t.add(user{pid, vol}, p)
	log.Warn("a Dovecot process has lost a lock, a change or access to its index, and may no longer change this account", "pid", pid, "program", caller.Comm, "volume", vol)
	if caller.executable == "lmtp" && caller.actsForUser() {
		go t.liftAfterMessage(log, user{pid, vol}, p, caller)
	}
	if !caller.isSession() {
		return false
	}
	err := p.Kill()
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		log.Error("cannot end the Dovecot process; end it with 'kill'", "pid", pid, "err", err)
	}
	return err == nil
}

const liftPoll = 20 * time.Millisecond

// liftAfterMessage ends the bar of an LMTP process, which could otherwise defer the account's mail
// for days. LMTP frees its users and their indexes at the end of each message.
func (t *Table) liftAfterMessage(log *slog.Logger, u user, p *os.Process, lmtp *process) {
	for !lmtp.awaitsCommand() {
		if time.Sleep(liftPoll); hasEnded(p) {
			return
		}
	}
	if t.Lifted != nil {
		t.Lifted(u.pid, u.vol)
	}
	log.Info("an LMTP process has finished its message, and may change this account again", "pid", u.pid, "volume", u.vol)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kicked[u] == p {
		delete(t.kicked, u)
	}
}

func (t *Table) add(u user, p *os.Process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kicked == nil {
		t.kicked = map[user]*os.Process{}
	}
	maps.DeleteFunc(t.kicked, func(_ user, p *os.Process) bool { return hasEnded(p) })
	t.kicked[u] = p
}

// Check fails with Fenced if a process was kicked from a volume.
func (t *Table) Check(pid uint32, vol objstore.VolumeID) error {
	t.mu.RLock()
	p := t.kicked[user{pid, vol}]
	t.mu.RUnlock()
	if p == nil || hasEnded(p) {
		return nil
	}
	return fmt.Errorf("process %d has lost a lock or a change in this account, and must exit: %w", pid, objstore.Fenced)
}

// hasEnded is not misled by a reused ID, because p holds a pidfd.
func hasEnded(p *os.Process) bool { return errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone) }
