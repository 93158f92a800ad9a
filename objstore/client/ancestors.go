package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const (
	parallelRefreshes = 16

	// The delay before a failed refresh is repeated doubles within these bounds.
	firstRefreshRetry = 5 * time.Second
	lastRefreshRetry  = 10 * time.Minute
)

// RefreshAncestors makes the leaders of all accounts below a directory store their current
// objstore.Ancestors. It includes removed accounts that the trash keeps. It continues after
// an account has failed, and returns the first error.
func RefreshAncestors(ctx context.Context, c *Client, dir objstore.Ino) error {
	// No account may store a place that a crash could undo.
	if err := c.Sync(ctx, objstore.RootVolume); err != nil {
		return err
	}
	r := &refresh{client: c, dirs: map[objstore.Ino]bool{}}
	r.tasks.SetLimit(parallelRefreshes)
	// An account is pending, then named, then in the trash. This order therefore misses none.
	err := r.pending(ctx)
	if err == nil {
		err = r.named(ctx, dir)
	}
	if err == nil {
		err = r.removed(ctx)
	}
	return cmp.Or(err, r.tasks.Wait())
}

// refresh is one call of RefreshAncestors.
type refresh struct {
	client *Client
	tasks  errgroup.Group
	dirs   map[objstore.Ino]bool // the directories visited so far
}

func (r *refresh) pending(ctx context.Context) error {
	vols, err := r.client.pending(ctx)
	for _, vol := range vols {
		r.tasks.Go(func() error { return r.unnamedAccount(ctx, vol) })
	}
	return err
}

func (r *refresh) named(ctx context.Context, dir objstore.Ino) error {
	r.dirs[dir] = true
	for e, err := range objstore.Entries(ctx, r.client, dir) {
		switch {
		case err != nil:
			return ignoreGone(err)
		case e.Ino.Volume() != objstore.RootVolume:
			r.tasks.Go(func() error { return r.namedAccount(ctx, dir, e) })
		case e.Type == objstore.ModeDir && !r.dirs[e.Ino]:
			if err := r.named(ctx, e.Ino); err != nil {
				return err
			}
		}
	}
	return nil
}

// removed finds the accounts in the trash, also below removed directories.
func (r *refresh) removed(ctx context.Context) error {
	children := map[objstore.Ino][]objstore.Ino{}
	for after, more := (objstore.TrashID{}), true; more; {
		page, err := r.client.Trash(ctx, objstore.RootVolume, after)
		if err != nil {
			return err
		}
		for _, e := range page {
			if after = e.TrashID; e.Attr.IsDir() {
				children[e.Parent] = append(children[e.Parent], e.Ino)
			}
		}
		more = len(page) == objstore.MaxTrashBatch
	}
	var found []objstore.Ino
	for dir := range r.dirs {
		found = append(found, children[dir]...)
	}
	for ; len(found) > 0; found = found[1:] {
		if ino := found[0]; ino.Volume() != objstore.RootVolume {
			r.tasks.Go(func() error { return r.unnamedAccount(ctx, ino.Volume()) })
		} else if !r.dirs[ino] {
			r.dirs[ino] = true
			found = append(found, children[ino]...)
		}
	}
	return nil
}

// namedAccount also corrects the parent of an account whose move was interrupted.
func (r *refresh) namedAccount(ctx context.Context, dir objstore.Ino, e objstore.DirEntry) error {
	parent, err := r.send(ctx, e.Ino.Volume(), dir)
	if err == nil && parent != dir {
		var top objstore.Attr
		if top, err = r.client.Lookup(ctx, dir, e.Name); err == nil && top.Ino == e.Ino {
			if parent, err = r.send(ctx, e.Ino.Volume(), dir); err == nil && parent != dir {
				err = fmt.Errorf("its leader still has it in directory %v: %w", parent, objstore.NotPermitted)
			}
		}
	}
	if ignoreGone(err) != nil {
		return fmt.Errorf("update account %q: %w", e.Name, err)
	}
	return nil
}

func (r *refresh) unnamedAccount(ctx context.Context, vol objstore.VolumeID) error {
	top, err := r.client.GetAttr(ctx, objstore.VolumeRoot(vol))
	if err == nil {
		_, err = r.send(ctx, vol, top.Parent)
	}
	if ignoreGone(err) != nil {
		return fmt.Errorf("update the removed or unfinished account with volume %d: %w", vol, err)
	}
	return nil
}

// send returns the account's parent. The request had no effect unless that is the given one.
func (r *refresh) send(ctx context.Context, vol objstore.VolumeID, parent objstore.Ino) (objstore.Ino, error) {
	res, err := r.client.apply(ctx, objstore.Reparent{Vol: vol, From: parent, To: parent}, objstore.Committed)
	return res.Attr.Parent, err
}

func ignoreGone(err error) error {
	if objstore.Gone(err) {
		return nil
	}
	return err
}

// refreshMoved refreshes the accounts below a directory that has a new parent. It waits
// until ctx ends, and continues in the background until it succeeds.
func refreshMoved(ctx context.Context, c *Client, dir objstore.Ino) {
	tried := make(chan struct{})
	started := c.start(func() {
		err := RefreshAncestors(c.life, c, dir)
		close(tried)
		for delay := firstRefreshRetry; err != nil && !errors.Is(err, objstore.ErrReadOnlySite); delay = min(2*delay, lastRefreshRetry) {
			c.opt.Log.Warn("some accounts below a moved directory still have the rules of its old place; if the mount stops now, set the rules of both places again",
				"directory", dir.String(), "err", err)
			if wait.Sleep(c.life, delay) != nil {
				return
			}
			err = RefreshAncestors(c.life, c, dir)
		}
	})
	if started {
		select {
		case <-tried:
		case <-ctx.Done():
		}
	}
}
