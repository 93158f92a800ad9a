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
	"slices"
	"sync"
	"syscall"

	"github.com/prometheus/procfs"

	"pillarbox/objstore"
)

const master = "dovecot"

// commands run without the master. They get no signal, because Exim bounces mail if its agent dies of one.
var commands = []string{"dovecot-lda", "deliver", "doveadm", "dsync", "imap", "pop3"}

// Table has the kicked processes. The zero value is empty.
type Table struct {
	mu     sync.RWMutex // a leaf
	kicked map[user]*os.Process
}

// user is a process in an account. Dovecot's processes have one thread.
type user struct {
	pid uint32
	vol objstore.VolumeID
}

// Kick bars a process of Dovecot from a volume for the rest of its life, and ignores other processes.
// It also ends a service, and reports whether that had no chance to release its lock files.
// The process must be waiting for the mount, so that its ID is still its own.
func (t *Table) Kick(log *slog.Logger, pid uint32, vol objstore.VolumeID) (killed bool) {
	name, parent := describe(int(pid))
	parentName, _ := describe(parent)
	isService := parentName == master
	if !isService && !slices.Contains(commands, name) || t.Check(pid, vol) != nil {
		return false
	}
	p, _ := os.FindProcess(int(pid)) // never fails on Linux
	t.add(user{pid, vol}, p)
	log.Warn("a Dovecot process has lost a lock or a change, and may no longer change this account", "pid", pid, "program", name, "volume", vol)
	if !isService {
		return false
	}
	signal := syscall.SIGKILL // an IMAP session would acknowledge the UIDs and flags that it could not store
	if name == "lmtp" {
		signal = syscall.SIGTERM // it first serves the other recipients of its message
	}
	err := p.Signal(signal)
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		log.Error("cannot end the Dovecot process; end it with 'kill'", "pid", pid, "err", err)
	}
	return err == nil && signal == syscall.SIGKILL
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

// describe returns zero values for a process that has ended or is outside the mount's PID namespace.
func describe(pid int) (name string, parent int) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return "", 0
	}
	stat, _ := p.Stat()
	return stat.Comm, stat.PPID
}
