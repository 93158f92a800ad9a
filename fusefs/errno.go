package fusefs

import (
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/cachefs"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// errnos is the one place where a kind of failure becomes an errno.
var errnos = [...]syscall.Errno{
	objstore.NotFound:     syscall.ENOENT,
	objstore.Exist:        syscall.EEXIST,
	objstore.NotDir:       syscall.ENOTDIR,
	objstore.IsDir:        syscall.EISDIR,
	objstore.NotEmpty:     syscall.ENOTEMPTY,
	objstore.CrossVolume:  syscall.EXDEV,
	objstore.NoSpace:      syscall.ENOSPC,
	objstore.Quota:        syscall.EDQUOT,
	objstore.Stale:        syscall.ESTALE,
	objstore.NameTooLong:  syscall.ENAMETOOLONG,
	objstore.Invalid:      syscall.EINVAL,
	objstore.NoAttr:       syscall.ENODATA,
	objstore.TooManyLinks: syscall.EMLINK,
	objstore.TooBig:       syscall.EFBIG,
	objstore.NotPermitted: syscall.EPERM,
	objstore.Corrupt:      syscall.EIO,
	objstore.Unavailable:  syscall.EIO,
	objstore.Unsupported:  syscall.EOPNOTSUPP,
	objstore.Fenced:       syscall.EIO,
	objstore.Deadlock:     syscall.EDEADLK,
	objstore.NoKey:        syscall.EACCES,
	objstore.Shared:       syscall.EIO,
}

// awayLog keeps a store that is away from filling the disk with the failures of every
// call that a mail server makes meanwhile.
type awayLog struct {
	mu     sync.Mutex // a leaf
	last   time.Time  // when one was logged
	silent int        // since
}

// awayQuiet is how long nothing more is logged of a store that is away.
const awayQuiet = 10 * time.Second

// tell says whether a failure is to be logged, and how many before it were not.
func (a *awayLog) tell(k objstore.Kind, now time.Time) (silent int, tell bool) {
	if k != objstore.Unavailable {
		return 0, true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.last) < awayQuiet {
		a.silent++
		return 0, false
	}
	silent, a.last, a.silent = a.silent, now, 0
	return silent, true
}

// status turns an error into what the kernel is told. What ends as EIO, or as EAGAIN or ESTALE in
// its place, is logged with the operation and the inode, for the kernel's answer says
// nothing. An outage can also end the caller; see fence.Guard.EndSession.
func (r *raw) status(op op, in *fuse.InHeader, err error) fuse.Status {
	if err == nil {
		return fuse.OK
	}
	errno := syscall.EIO
	k, _ := errors.AsType[objstore.Kind](err)
	switch {
	case int(k) < len(errnos) && errnos[k] != 0:
		errno = errnos[k]
	case errors.Is(err, cachefs.ErrNoData):
		errno = syscall.ENXIO
	case errors.Is(err, locks.ErrTooMany):
		errno = syscall.ENOLCK
	}
	outage := k == objstore.Unavailable || k == objstore.Fenced || errors.Is(err, cachefs.ErrLost)
	keyMissing := k == objstore.NoKey && !errors.Is(err, objstore.ErrKeyDestroyed)
	if errno == syscall.EIO {
		if silent, tell := r.away.tell(k, time.Now()); tell {
			r.log.Error("input/output error", "op", opNames[op], "inode", objstore.Ino(in.NodeId).String(), "err", err, "suppressed", silent)
		}
	}
	rule := outageRules[op]
	if rule.endsSession(k) && r.shared { // a single node can always read its indexes
		r.guard.EndSession(in.Pid, volumeOf(in))
	}
	temporary := outage || keyMissing && rule.awaitsKey
	if temporary && rule.defersMail() {
		errno = rule.errno
	}
	return fuse.Status(errno)
}
