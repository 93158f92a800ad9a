package cachefs

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const (
	purgeDelay = 50 * time.Millisecond
	purgeBatch = 256
	purgeRetry = 5 * time.Second
)

// purger frees inodes that lost their last name and are not open, in batches
// per volume, from one goroutine.
type purger struct {
	fs    *FS
	mu    sync.Mutex // a leaf
	queue map[objstore.VolumeID][]objstore.Ino
	wake  chan struct{} // something was queued
	full  chan struct{} // a batch is full
	quit  chan struct{}
	done  chan struct{}
	err   error // of the last round; read after done
}

func (p *purger) start(fs *FS) {
	p.fs = fs
	p.queue = map[objstore.VolumeID][]objstore.Ino{}
	p.wake, p.full = make(chan struct{}, 1), make(chan struct{}, 1)
	p.quit, p.done = make(chan struct{}), make(chan struct{})
	go p.run()
}

// stop purges what is queued and ends the worker.
func (p *purger) stop() error {
	close(p.quit)
	<-p.done
	return p.err
}

// add queues an orphan without users.
func (p *purger) add(inos ...objstore.Ino) {
	p.mu.Lock()
	full := false
	for _, ino := range inos {
		v := ino.Volume()
		p.queue[v] = append(p.queue[v], ino)
		full = full || len(p.queue[v]) >= purgeBatch
	}
	p.mu.Unlock()
	wait.Kick(p.wake)
	if full {
		wait.Kick(p.full)
	}
}

// hurry purges a queued lock file at once, if that needs no request. The kernel must not know the inode.
func (p *purger) hurry(ino objstore.Ino) {
	if p.fs.opt.PurgeLockFile == nil || !p.takeLast(ino) {
		return
	}
	purged := make(chan struct{})
	if !p.fs.table.beginPurge(ino, purged) {
		return // its last user queues it again
	}
	done := p.fs.opt.PurgeLockFile(ino)
	p.fs.table.endPurge(ino)
	if close(purged); !done {
		p.add(ino)
	}
}

// takeLast removes an inode from the queue if it is the last of its volume.
func (p *purger) takeLast(ino objstore.Ino) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	queued := p.queue[ino.Volume()]
	if len(queued) == 0 || queued[len(queued)-1] != ino {
		return false
	}
	p.queue[ino.Volume()] = queued[:len(queued)-1]
	return true
}

func (p *purger) run() {
	defer close(p.done)
	delay := purgeDelay
	for {
		select {
		case <-p.wake:
		case <-p.quit:
			p.err = p.round(p.fs.base)
			return
		}
		t := time.NewTimer(delay)
		select {
		case <-t.C:
		case <-p.full:
		case <-p.quit:
		}
		t.Stop()
		delay = purgeDelay
		if err := p.round(p.fs.base); err != nil {
			p.fs.log.Warn("purge of removed files failed, will try again", "err", err)
			delay = purgeRetry
		}
	}
}

// round purges everything queued; what failed is queued again.
func (p *purger) round(ctx context.Context) error {
	p.mu.Lock()
	queue := p.queue
	p.queue = map[objstore.VolumeID][]objstore.Ino{}
	p.mu.Unlock()
	var errs []error
	for vol, inos := range queue {
		for len(inos) > 0 {
			n := min(len(inos), purgeBatch)
			if err := p.purge(ctx, vol, inos[:n]); err != nil {
				errs = append(errs, fmt.Errorf("purge %s of volume %d: %w", plural.Count(n, "inode", "inodes"), vol, err))
				p.add(inos[:n]...)
			}
			inos = inos[n:]
		}
	}
	return errors.Join(errs...)
}

func (p *purger) purge(ctx context.Context, vol objstore.VolumeID, inos []objstore.Ino) error {
	batch := make([]objstore.Ino, 0, len(inos))
	purged := make(chan struct{})
	for _, ino := range inos {
		if p.fs.table.beginPurge(ino, purged) {
			batch = append(batch, ino)
		}
	}
	defer func() {
		for _, ino := range batch {
			p.fs.table.endPurge(ino)
		}
		close(purged)
	}()
	for len(batch) > 0 {
		r, err := p.fs.store.Apply(ctx, objstore.Purge{Vol: vol, Inos: batch}, objstore.Ordered)
		if errors.Is(err, objstore.Stale) {
			return nil // the volume was removed, and its orphans with it
		}
		if err != nil {
			return err
		}
		if r.Orphan == 0 {
			return nil
		}
	}
	return nil
}
