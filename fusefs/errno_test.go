package fusefs

import (
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/cachefs"
	"pillarbox/objstore"
)

// TestStatus: what Postfix would return a message to its sender for is told in the words at which it tries again.
func TestStatus(t *testing.T) {
	r := &raw{log: slog.New(slog.DiscardHandler)}
	away := fmt.Errorf("no answer: %w", objstore.Unavailable)
	lost := fmt.Errorf("inode 7: %w: %w", cachefs.ErrLost, objstore.Fenced)
	for _, c := range []struct {
		op   string
		err  error
		want syscall.Errno
	}{
		{"fsync", nil, 0},
		{"lookup", objstore.NotFound, syscall.ENOENT},
		{"lseek", cachefs.ErrNoData, syscall.ENXIO},
		{"read", away, syscall.EIO},
		{"link", away, syscall.EAGAIN},
		{"lookup", away, syscall.EAGAIN},
		{"create", away, syscall.EAGAIN},
		{"create", objstore.Fenced, syscall.EAGAIN},
		{"lookup", objstore.Fenced, syscall.EAGAIN},
		{"getattr", objstore.Fenced, syscall.EAGAIN},
		{"setattr", away, syscall.EAGAIN},
		{"setlk", away, syscall.ESTALE}, // EAGAIN would mean that the file is locked
		{"fsync", objstore.NoKey, syscall.EAGAIN},
		{"read", objstore.NoKey, syscall.EACCES},
		{"fsync", objstore.ErrKeyDestroyed, syscall.EACCES},
		{"write", away, syscall.ESTALE},
		{"flush", away, syscall.EAGAIN},
		{"fsync", away, syscall.EAGAIN},
		{"read", lost, syscall.EIO},
		{"write", lost, syscall.ESTALE},
		{"flush", lost, syscall.EAGAIN},
		{"fsyncdir", lost, syscall.EAGAIN},
		{"write", objstore.Fenced, syscall.ESTALE}, // it had locks
		{"fsync", objstore.Fenced, syscall.EAGAIN},
		{"fsyncdir", objstore.Fenced, syscall.EAGAIN},
		{"flush", objstore.Fenced, syscall.EAGAIN},
		{"setattr", objstore.Fenced, syscall.EAGAIN},
		{"open", objstore.Fenced, syscall.EAGAIN},
		{"setlk", objstore.Fenced, syscall.ESTALE},
		{"write", errors.New("unheard of"), syscall.EIO},
	} {
		if st := r.status(c.op, &fuse.InHeader{NodeId: 7}, c.err); st != fuse.Status(c.want) {
			t.Errorf("%s, %v: %v, not %v", c.op, c.err, st, c.want)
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
