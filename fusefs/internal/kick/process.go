package kick

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// sessions are the executables that Kick kills. They would acknowledge UIDs and flags that they
// could not store, or stay barred for a long time.
var sessions = []string{
	"imap", "pop3", "managesieve", "submission", "imap-urlauth-worker", "indexer-worker", "doveadm-server", "quota-status", "dict",
}

// names are the process names that suffice for a bar, but never for a signal. The executable is
// unknown while a process exits, and if the mount lacks CAP_SYS_PTRACE.
var names = []string{"lmtp", "dovecot-lda", "deliver", "doveadm", "dsync", "imap", "pop3", "managesieve", "indexer-worker", "doveadm-server"}

// process is a process of Dovecot.
type process struct {
	procfs.ProcStat
	proc       procfs.Proc
	executable string // the file name, if it is in a directory named dovecot
}

// identify returns nil for other programs, and for a process that has ended or is outside the mount's PID namespace.
func identify(pid uint32) *process {
	proc, err := procfs.NewProc(int(pid))
	if err != nil {
		return nil
	}
	p := &process{proc: proc}
	if file, err := proc.Executable(); err == nil && path.Base(path.Dir(file)) == "dovecot" {
		p.executable = strings.TrimSuffix(path.Base(file), " (deleted)") // after a package upgrade
	}
	if p.ProcStat, err = proc.Stat(); err != nil || !p.isSession() && !slices.Contains(names, p.Comm) {
		return nil
	}
	return p
}

func (p *process) isSession() bool { return slices.Contains(sessions, p.executable) }

// actsForUser reports whether root's process has taken a user's ID, as LMTP does for a delivery.
func (p *process) actsForUser() bool {
	status, err := p.proc.NewStatus()
	return err == nil && status.UIDs[0] == 0 && status.UIDs[1] != 0
}

// awaitsCommand reports whether LMTP is between two messages. It is then root again, and waits in
// its event loop. Between two recipients it is root too, but does not wait.
func (p *process) awaitsCommand() bool {
	before, err := p.proc.NewStatus()
	if err != nil || before.UIDs[1] != 0 {
		return false
	}
	waitsIn, err := p.proc.Wchan()
	if err != nil || !strings.Contains(waitsIn, "ep_poll") && !strings.Contains(waitsIn, "epoll") {
		return false
	}
	after, err := p.proc.NewStatus()
	return err == nil && after.UIDs[1] == 0 && after.TotalCtxtSwitches() == before.TotalCtxtSwitches()
}

// IsDovecot reports whether a process belongs to Dovecot.
func IsDovecot(pid uint32) bool { return identify(pid) != nil }

// IsSession reports whether Kick would kill a process.
func IsSession(pid uint32) bool {
	p := identify(pid)
	return p != nil && p.isSession()
}

// HasNamed reports whether a process has chosen the name of a Maildir message. Dovecot's names have
// the form SECONDS.M<microseconds>P<process>.HOST, with the ID from its own PID namespace.
func HasNamed(pid uint32, name string) bool {
	p := identify(pid)
	if p == nil {
		return false
	}
	id := uint64(pid)
	if status, err := p.proc.NewStatus(); err == nil && len(status.NSpids) > 0 {
		id = status.NSpids[len(status.NSpids)-1]
	}
	return strings.Contains(name, fmt.Sprintf("P%d.", id))
}

// IsExitingDovecot reports whether the kernel is closing the files of a Dovecot process that has ended.
//
// execve closes files too. Some kernels then block reads of the process's stat and exe, so identify
// would deadlock. Its status stays readable, and shows no memory only during an exit.
func IsExitingDovecot(pid uint32) bool {
	const exiting = 0x4 // PF_EXITING
	proc, err := procfs.NewProc(int(pid))
	if err != nil {
		return false
	}
	if status, err := proc.NewStatus(); err != nil || status.VmSize > 0 {
		return false
	}
	p := identify(pid)
	return p != nil && p.Flags&exiting != 0
}

// clockTick is the unit of a process's start time, which the kernel rounds down.
const clockTick = 10 * time.Millisecond

// IsDovecotSince reports whether a process belongs to Dovecot, and has certainly started after t.
func IsDovecotSince(pid uint32, t time.Time) bool {
	p, limit := identify(pid), time.Since(t)
	var uptime unix.Timespec
	if p == nil || unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) != nil {
		return false
	}
	return time.Duration(uptime.Nano())-time.Duration(p.Starttime)*clockTick < limit
}
