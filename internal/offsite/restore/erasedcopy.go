package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"pillarbox/internal/core/copynote"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/offsite/export"
	"pillarbox/objstore"
)

// erasurePoll is how long a copy may go on after the erasure of its account.
const erasurePoll = 5 * time.Second

// exportCopy copies an account to another place. If the account is erased before the copy is open, it removes the copy.
// On a mount it first leaves a note, by which an erasure finds the copy at any time.
func (rd *reader) exportCopy(ctx context.Context, account rootEntry, to export.Target, opt export.Options) (*export.Report, error) {
	check := func(ctx context.Context) error { return rd.checkNotErased(ctx, account) }
	opt.Closed = check
	opt.Begun = func(ctx context.Context) error {
		if err := noteCopy(account.path, to.Dir); errors.Is(err, fs.ErrPermission) {
			rd.r.opt.Log.Warn("an erasure of the account will not find this copy", "err", err)
		} else if err != nil {
			return err
		}
		return check(ctx)
	}
	ctx, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for range wait.Ticks(ctx, erasurePoll) {
			if err := check(ctx); errors.Is(err, errErasedSince) { // the last check reports other errors
				stop(err)
			}
		}
	})
	copied, err := rd.export(ctx, to, opt)
	stop(nil)
	watcher.Wait()
	if cause := context.Cause(ctx); errors.Is(cause, errErasedSince) && err != nil {
		err = cause
	}
	if !errors.Is(err, errErasedSince) || !to.Interrupted() { // without the mark, the files may be another restore's
		return copied, err
	}
	if failed := os.RemoveAll(to.Dir); failed != nil {
		return nil, fmt.Errorf("%w; remove the restored mail from %q: %w", err, to.Dir, failed)
	}
	return nil, fmt.Errorf("%w, so the unfinished copy was removed", err)
}

// noteCopy takes the account's path in the store, and a directory that may be on any file system.
func noteCopy(account, dir string) error {
	dir, err := mountpoint.Resolve(dir)
	if err != nil || mountpoint.RequireMounted(dir) != nil {
		return err
	}
	for holder, to := dir, "."; holder != "/"; holder, to = filepath.Dir(holder), filepath.Join(filepath.Base(holder), to) {
		ino, err := onmount.InodeOf(holder)
		if err != nil {
			return err
		} else if mountpoint.RequireMounted(holder) != nil { // above a bind mount
			break
		}
		if ino.IsVolumeRoot() || ino.Volume() == objstore.RootVolume {
			return copynote.Edit(holder, to, func(value []byte) []byte { return copynote.Add(value, copynote.Note{From: account, To: to}) })
		}
	}
	return nil
}
