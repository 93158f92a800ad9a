package fusefs

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/cachefs"
	"pillarbox/objstore"
)

// TestStatus: what Postfix would return a message to its sender for is told in the words at which it tries again.
func TestStatus(t *testing.T) {
	r := newUnmounted(t)
	away := fmt.Errorf("no answer: %w", objstore.Unavailable)
	lost := fmt.Errorf("inode 7: %w: %w", cachefs.ErrLost, objstore.Fenced)
	for _, c := range []struct {
		op   op
		err  error
		want syscall.Errno
	}{
		{opFsync, nil, 0},
		{opLookup, objstore.NotFound, syscall.ENOENT},
		{opLseek, cachefs.ErrNoData, syscall.ENXIO},
		{opRead, away, syscall.EIO},
		{opLink, away, syscall.EAGAIN},
		{opLookup, away, syscall.EAGAIN},
		{opCreate, away, syscall.EAGAIN},
		{opCreate, objstore.Fenced, syscall.EAGAIN},
		{opLookup, objstore.Fenced, syscall.EAGAIN},
		{opGetAttr, objstore.Fenced, syscall.EAGAIN},
		{opSetAttr, away, syscall.EAGAIN},
		{opSetLk, away, syscall.ESTALE}, // EAGAIN would mean that the file is locked
		{opFsync, objstore.NoKey, syscall.EAGAIN},
		{opRead, objstore.NoKey, syscall.EACCES},
		{opFsync, objstore.ErrKeyDestroyed, syscall.EACCES},
		{opWrite, away, syscall.ESTALE},
		{opFlush, away, syscall.EAGAIN},
		{opFsync, away, syscall.EAGAIN},
		{opRead, lost, syscall.EIO},
		{opWrite, lost, syscall.ESTALE},
		{opFlush, lost, syscall.EAGAIN},
		{opFsyncDir, lost, syscall.EAGAIN},
		{opWrite, objstore.Fenced, syscall.ESTALE}, // it had locks
		{opFsync, objstore.Fenced, syscall.EAGAIN},
		{opFsyncDir, objstore.Fenced, syscall.EAGAIN},
		{opFlush, objstore.Fenced, syscall.EAGAIN},
		{opSetAttr, objstore.Fenced, syscall.EAGAIN},
		{opOpen, objstore.Fenced, syscall.EAGAIN},
		{opSetLk, objstore.Fenced, syscall.ESTALE},
		{opWrite, errors.New("unheard of"), syscall.EIO},
	} {
		if st := r.status(c.op, &fuse.InHeader{NodeId: 7}, c.err); st != fuse.Status(c.want) {
			t.Errorf("%s, %v: %v, not %v", opNames[c.op], c.err, st, c.want)
		}
	}
}

// TestAwayLog: a store that is away fills no disk with failures, and nothing else is
// kept from the log.
func TestAwayLog(t *testing.T) {
	var a awayLog
	now := time.Now()
	for i, c := range []struct {
		kind   objstore.Kind
		after  time.Duration
		silent int
		tell   bool
	}{
		{objstore.Unavailable, 0, 0, true},
		{objstore.Unavailable, time.Second, 0, false},
		{objstore.Corrupt, time.Second, 0, true},
		{objstore.Unavailable, awayQuiet - 1, 0, false},
		{objstore.Unavailable, awayQuiet, 2, true},
		{objstore.Unavailable, awayQuiet + 1, 0, false},
	} {
		if silent, tell := a.tell(c.kind, now.Add(c.after)); silent != c.silent || tell != c.tell {
			t.Errorf("%d: %d, %v", i, silent, tell)
		}
	}
}
