package inotify

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/eventqueue"
	"pillarbox/fusefs/internal/kernelcache"
	"pillarbox/objstore"
)

// mountRoot is the top directory of the mount.
var mountRoot = objstore.VolumeRoot(objstore.RootVolume)

// maxReplayAttempts allows for one attempt per level of a path that the kernel has evicted.
const maxReplayAttempts = 64

// replay holds the data for the responses to one event's system call. During that call the
// kernel holds directory locks and perhaps the mount's rename mutex, so the responses must
// not wait for the store. If data is missing, the request fails, and replayEvent reads the
// data and repeats the call.
type replay struct {
	mu          sync.Mutex // before the locks of the handle table and package kernelcache
	event       objstore.Event
	attrs       map[objstore.Ino]objstore.Attr
	readAt      map[objstore.Ino]uint64 // the AccessVersion before attrs were read
	deleted     map[objstore.Ino]bool
	path        []pathEntry    // reconnects directories whose names the kernel has evicted
	needAttrs   []objstore.Ino // missing from attrs
	needPath    []objstore.Ino // missing from path
	revalidated bool           // renameAgain has made the kernel look up the names again
	substituted bool           // a placeholder has stood in for an existing file
}

type dirName struct {
	dir  objstore.Ino
	name string
}

// pathEntry is the name of a directory in its parent.
type pathEntry struct {
	dirName
	ino objstore.Ino
}

// replayEvent raises an event for inotify. An error means that a watch may have missed it.
func (r *Replayer) replayEvent(ctx context.Context, original objstore.Event, forced bool) error {
	rp := &replay{attrs: map[objstore.Ino]objstore.Attr{}, readAt: map[objstore.Ino]uint64{}, deleted: map[objstore.Ino]bool{}}
	movesDir := r.MovesCachedDir(original)
	usable := func(ino objstore.Ino) bool {
		isNewParent := movesDir && ino == original.NewDir
		return !rp.isDeleted(ino) && (isNewParent || r.kernelCaches(ino))
	}
	evicted := 0
	for range maxReplayAttempts {
		ev, ok := reduceEvent(original, usable)
		if !ok {
			return nil
		}
		if !forced && r.mustPostpone(ev) {
			return eventqueue.ErrPostponed
		}
		if attrs, path := rp.begin(ev, r.inodesToRead(ev)); len(attrs)+len(path) > 0 {
			if err := r.readForReplay(ctx, rp, attrs, path); err != nil {
				return err
			}
			continue // the answers above may have changed meanwhile
		}
		r.prepareEvent(&ev)
		response, err := r.helper.call(ctx, helperRequest{Order: orderOf(r.helper.dev, ev)}, rp)
		r.cache.Sizes.HelperReturned(ev.Ino)
		if err != nil {
			return err
		}
		r.log.Debug("replayed an event for inotify", "event", ev.Kind, "dir", ev.Dir, "name", ev.Name, "err", response.Error)
		incomplete, substituted := rp.outcome()
		switch {
		case response.Error == "":
			if substituted { // watches on the file itself have not received the event
				r.Force(ev.Ino)
			}
			return nil
		case incomplete:
		case response.Errno == unix.ESTALE && evicted < 2: // an inode was evicted after reduceEvent
			evicted++
		case response.Errno == unix.EIO || response.Errno == unix.EAGAIN: // an outage
			return fmt.Errorf("replay an event of inode %v: %w", ev.Ino, response.Errno)
		default:
			return nil
		}
	}
	return fmt.Errorf("replay an event of inode %v: no result after %d attempts", original.Ino, maxReplayAttempts)
}

// reduceEvent returns the part of an event that concerns usable inodes, if there is one.
func reduceEvent(ev objstore.Event, usable func(objstore.Ino) bool) (_ objstore.Event, ok bool) {
	if ev.Dir == 0 {
		return ev, usable(ev.Ino)
	}
	source := usable(ev.Dir)
	if ev.Kind == objstore.Moved && ev.NewDir != ev.Dir {
		switch target := usable(ev.NewDir); {
		case target && !source:
			return objstore.Event{Kind: objstore.Created, Ino: ev.Ino, Type: ev.Type, Dir: ev.NewDir, Name: ev.NewName}, true
		case source && !target:
			return objstore.Event{Kind: objstore.Removed, Ino: ev.Ino, Type: ev.Type, Dir: ev.Dir, Name: ev.Name}, true
		}
	}
	if source {
		return ev, true
	}
	// A watch on a file does not pin the file's directory.
	return objstore.Event{Kind: objstore.Modified, Ino: ev.Ino}, ev.Kind != objstore.Created && ev.Ino != 0 && usable(ev.Ino)
}

// kernelCaches reports whether the kernel has an inode in memory, as it has all watched ones.
// It costs no request and does not block, but it invalidates the inode's attributes.
func (r *Replayer) kernelCaches(ino objstore.Ino) bool {
	return r.cache.Sizes.Of(ino) != nil || r.cache.HasInode(ino)
}

// evictUnusedInodes makes kernelCaches false for inodes that are neither watched nor in use.
func (r *Replayer) evictUnusedInodes(ctx context.Context) {
	if !r.cfg.MayEvict {
		return
	}
	response, err := r.helper.call(ctx, helperRequest{Order: Order{Dev: r.helper.dev}, Evict: true}, nil)
	if err == nil && response.Error != "" {
		r.log.Warn("cannot evict unused inodes, so the mount replays more events than necessary; run it in the host's PID namespace",
			"err", response.Error)
	}
}

// mustPostpone reports whether the event's system call could wait for a stalled request's lock.
func (r *Replayer) mustPostpone(ev objstore.Event) bool {
	locksAccount := ev.Ino.IsVolumeRoot() && ev.Kind != objstore.Created
	return r.cfg.Stalled(cmp.Or(ev.Dir, ev.Ino).Volume()) || locksAccount && r.cfg.Stalled(ev.Ino.Volume())
}

// inodesToRead lists the inodes whose attributes the kernel will request. It may contain 0.
func (r *Replayer) inodesToRead(ev objstore.Event) []objstore.Ino {
	if ev.Dir != 0 && ev.Ino.IsVolumeRoot() && !r.kernelCaches(ev.Ino) {
		return []objstore.Ino{ev.Dir, ev.NewDir} // this host does not use the account
	}
	return []objstore.Ino{ev.Dir, ev.NewDir, ev.Ino}
}

// readForReplay reads the given attributes and path entries into rp.
func (r *Replayer) readForReplay(ctx context.Context, rp *replay, attrs, path []objstore.Ino) error {
	var reads errgroup.Group
	start := func(ino objstore.Ino, read func(context.Context, *replay, objstore.Ino) error) {
		reads.Go(func() error {
			err := read(ctx, rp, ino)
			if objstore.Gone(err) {
				rp.update(func() { rp.deleted[ino] = true })
				return nil
			}
			return err
		})
	}
	for _, ino := range attrs {
		start(ino, r.readAttr)
	}
	for _, dir := range path {
		start(dir, r.readPathEntry)
	}
	return reads.Wait()
}

func (r *Replayer) readAttr(ctx context.Context, rp *replay, ino objstore.Ino) error {
	at := r.cache.AccessVersion(ino)
	a, err := r.cfg.Store.GetAttr(replayContext(ctx, ino), ino)
	if err == nil {
		rp.update(func() { rp.attrs[ino], rp.readAt[ino] = a, at })
	}
	return err
}

// readPathEntry finds a directory's parent and its name there.
func (r *Replayer) readPathEntry(ctx context.Context, rp *replay, dir objstore.Ino) error {
	const pageSize = 1000
	at := r.cache.AccessVersion(dir)
	a, err := r.cfg.Store.GetAttr(replayContext(ctx, dir), dir)
	if err != nil {
		return err
	}
	if err := r.readAttr(ctx, rp, a.Parent); err != nil {
		return err
	}
	for after := uint64(0); ; {
		page, err := r.cfg.Store.ReadDir(replayContext(ctx, a.Parent), a.Parent, after, pageSize, false)
		if err != nil {
			return err
		}
		for _, e := range page {
			if after = e.Cookie; e.Ino == dir {
				rp.update(func() {
					rp.attrs[dir], rp.readAt[dir] = a, at
					rp.path = append(rp.path, pathEntry{dirName{a.Parent, e.Name}, dir})
				})
				return nil
			}
		}
		if len(page) < pageSize {
			return fmt.Errorf("directory %v in its parent %v: %w", dir, a.Parent, objstore.NotFound)
		}
	}
}

// replayContext makes reads in an account peeks, which do not recall another host's
// delegation. Reads in the root volume can use the client's cache.
func replayContext(ctx context.Context, ino objstore.Ino) context.Context {
	if ino.Volume() == objstore.RootVolume {
		return ctx
	}
	return objstore.WithPeek(ctx)
}

func (rp *replay) update(change func()) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	change()
}

func (rp *replay) isDeleted(ino objstore.Ino) bool {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.deleted[ino]
}

// begin starts an attempt. It returns the data to read first: the given inodes' attributes,
// unless they are known, and whatever the previous attempt has lacked.
func (rp *replay) begin(ev objstore.Event, inodes []objstore.Ino) (attrs, path []objstore.Ino) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	for _, ino := range inodes {
		if _, known := rp.attrs[ino]; !known && ino != 0 {
			rp.need(&rp.needAttrs, ino)
		}
	}
	attrs, path = rp.needAttrs, rp.needPath
	rp.event, rp.needAttrs, rp.needPath, rp.revalidated, rp.substituted = ev, nil, nil, false, false
	return attrs, path
}

// outcome reports whether the attempt has lacked data, and whether it has used a placeholder.
func (rp *replay) outcome() (incomplete, substituted bool) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return len(rp.needAttrs)+len(rp.needPath) > 0, rp.substituted
}

// mayCacheNames reports whether the kernel may cache an event's names. This host can
// receive the delegation while events of the previous holder are still queued.
func (r *Replayer) mayCacheNames(ev *objstore.Event) bool {
	return r.cache.HasDelegatedNames(ev.Dir.Volume())
}

// prepareEvent drops cached names that would make the helper's call fail in the kernel.
func (r *Replayer) prepareEvent(ev *objstore.Event) {
	if ev.Dir == 0 || !r.mayCacheNames(ev) {
		return
	}
	r.cache.DropName(ev.Dir, ev.Name)
	if ev.NewDir != 0 {
		r.cache.DropName(ev.NewDir, ev.NewName)
	}
}

// outdated reports whether an inode's mode or owner may have changed since the replay has read it.
// The caller holds mu.
func (rp *replay) outdated(c *kernelcache.Cache, ino objstore.Ino) bool {
	at, read := rp.readAt[ino]
	return read && at != c.AccessVersion(ino)
}

// MovesCachedDir reports whether an event gives a directory in the kernel's cache another parent.
// The helper replays such a move even without a watch. A lookup would otherwise have to move the
// kernel's entry, which fails with ESTALE if any call holds the mount's rename lock.
func (r *Replayer) MovesCachedDir(ev objstore.Event) bool {
	return r.enabled() && eventqueue.MovesDir(ev) && r.kernelCaches(ev.Ino)
}
