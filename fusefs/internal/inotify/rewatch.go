package inotify

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"pillarbox/fusefs/internal/watch"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// rewatcher closes gaps. It subscribes to each watched volume again, and raises IN_MODIFY
// on the watched inodes that have changed since the gap began.
type rewatcher struct {
	fs     Store
	events *Replayer
	gaps   *gaps
	walks  *semaphore.Weighted
	tasks  sync.WaitGroup
}

const (
	rewatchDelay = 500 * time.Millisecond // collects the gaps of one failure, and separates retries
	clockSkew    = time.Minute            // between this host and the one that has set a ctime
	maxWalks     = 4                      // accounts that are listed at a time
)

// run returns when ctx ends. The next run continues with the remaining gaps.
func (r *rewatcher) run(ctx context.Context) {
	defer r.tasks.Wait()
	r.tasks.Go(func() {
		for wait.Sleep(ctx, advanceEvery) == nil {
			r.gaps.advance(r.events.queue.DeliveredUntil())
		}
	})
	wait.Kick(r.gaps.more)
	var nextScan time.Time
	for wait.For(ctx, r.gaps.more) == nil && wait.Sleep(ctx, max(rewatchDelay, time.Until(nextScan))) == nil {
		groups := r.gaps.take(r.fs.Group)
		if len(groups) == 0 {
			continue
		}
		w := r.events.scanner.ScanTwice()
		nextScan = time.Now().Add(w.CPUTime) // scans take at most half of the time
		for pg, list := range groups {       // an unavailable group must not delay the others
			r.tasks.Go(func() {
				defer r.gaps.release(pg)
				r.closeGaps(ctx, list, &w)
			})
		}
	}
}

func (r *rewatcher) closeGaps(ctx context.Context, list []gap, w *watch.Result) {
	for _, g := range list {
		err := r.restore(ctx, g, w)
		for (errors.Is(err, objstore.Unavailable) || errors.Is(err, objstore.Fenced)) && wait.Sleep(ctx, rewatchDelay) == nil {
			err = r.restore(ctx, g, w)
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil && !objstore.Gone(err) {
			r.events.log.Warn("cannot restore the inotify watches of an account; its idle sessions may miss new mail until they reconnect",
				"inode", uint64(objstore.VolumeRoot(g.vol)), "err", err)
		}
		r.gaps.close(g)
	}
}

func (r *rewatcher) restore(ctx context.Context, g gap, w *watch.Result) error {
	if w.Complete && len(w.Inodes[g.vol]) == 0 {
		return nil
	}
	if _, err := r.fs.GetAttr(ctx, objstore.VolumeRoot(objstore.RootVolume)); err != nil { // the helper opens it
		return err
	}
	top, err := r.fs.GetAttr(ctx, objstore.VolumeRoot(g.vol)) // subscribes
	if err != nil {
		return err
	}
	ctx = objstore.WithPeek(ctx)
	if !w.Complete {
		if err := r.walks.Acquire(ctx, 1); err != nil {
			return err
		}
		defer r.walks.Release(1)
		return r.wakeTree(ctx, g, "", &top)
	}
	for _, ino := range w.Inodes[g.vol] {
		a, err := r.fs.GetAttr(ctx, ino)
		if err == nil {
			err = r.wake(ctx, g, &a)
		}
		if err != nil && !objstore.Gone(err) {
			return err
		}
	}
	return nil
}

// wakeTree treats everything in a volume as watched, except for the messages of Maildirs.
func (r *rewatcher) wakeTree(ctx context.Context, g gap, name string, a *objstore.Attr) error {
	const pageSize = 1000
	onlyMessages := a.Nlink == 2 && maildir.IsPart(name)
	if err := r.wake(ctx, g, a); err != nil || !a.IsDir() || onlyMessages {
		return err
	}
	for after := uint64(0); ; {
		page, err := r.fs.ReadDir(ctx, a.Ino, after, pageSize, true)
		for _, e := range page {
			if after = e.Cookie; e.Attr == nil { // another volume, or removed
				continue
			}
			if err := r.wakeTree(ctx, g, e.Name, e.Attr); err != nil && !objstore.Gone(err) {
				return err
			}
		}
		if err != nil || len(page) < pageSize {
			return err
		}
	}
}

// wake leaves unchanged inodes alone, or a failover would start a process for each hibernated
// session. If the helper fails, the queue reports the gap again.
func (r *rewatcher) wake(ctx context.Context, g gap, a *objstore.Attr) error {
	if a.Ctime < g.since.Add(-clockSkew).UnixNano() {
		return nil
	}
	ino, ctime := a.Ino, a.Ctime
	if err := wait.For(ctx, r.events.Force(ino)); err != nil {
		return err
	}
	r.tasks.Go(func() {
		if err := r.remind(ctx, ino, ctime); err != nil && !objstore.Gone(err) {
			r.gaps.add(g.vol)
		}
	})
	return nil
}

// remind wakes an inode's watches again if it changes soon after wake. Dovecot can miss an event
// while a woken session returns to hibernation, and deferred mail arrives at just that time.
func (r *rewatcher) remind(ctx context.Context, ino objstore.Ino, ctime int64) error {
	for _, delay := range [...]time.Duration{5 * time.Second, 15 * time.Second} {
		if err := wait.Sleep(ctx, delay); err != nil {
			return err
		}
		a, err := r.fs.GetAttr(ctx, ino)
		if err != nil {
			return err
		}
		if a.Ctime != ctime {
			r.events.Force(ino)
		}
	}
	return nil
}
