package kick

import (
	"slices"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

const master = "dovecot"

// commands run without the master. They get no signal, because Exim bounces mail if its agent dies of one.
var commands = []string{"dovecot-lda", "deliver", "doveadm", "dsync", "imap", "pop3"}

// process is a process of Dovecot.
type process struct {
	procfs.ProcStat
	isService bool
}

// identify returns nil for other programs, and for a process that has ended or is outside the mount's PID namespace.
func identify(pid uint32) *process {
	p := &process{ProcStat: statOf(int(pid))}
	if p.isService = statOf(p.PPID).Comm == master; !p.isService && !slices.Contains(commands, p.Comm) {
		return nil
	}
	return p
}

// statOf returns the zero value for an unknown process.
func statOf(pid int) (stat procfs.ProcStat) {
	if p, err := procfs.NewProc(pid); err == nil {
		stat, _ = p.Stat()
	}
	return stat
}

// IsDovecot reports whether a process belongs to Dovecot.
func IsDovecot(pid uint32) bool { return identify(pid) != nil }

// IsExitingDovecot reports whether the kernel is closing the files of a Dovecot process that has ended.
func IsExitingDovecot(pid uint32) bool {
	const exiting = 0x4 // PF_EXITING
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
