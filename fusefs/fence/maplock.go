package fence

import (
	"context"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"sync"

	"pillarbox/cachefs"
	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// For a copy in an mdbox, Dovecot locks the map, adds the message to the folder, and only then
// raises its reference count. If it is interrupted in between, nothing tells the next process. Once
// the user deletes one copy, a purge removes the text of the other. Dovecot's other changes begin with
// a record in the map's log, which makes the next process rebuild the mdbox unless they finish.
//
// A cluster's mount therefore marks the log before the lock's owner writes to another file first, and
// clears the mark at the unlock. The store orders the mark before that write, so it outlives every
// failure that the write outlives. The mount that next grants the lock turns it into such a record.

// copyMark is the sticky bit, which means nothing else on a regular file.
const copyMark = 0o1000

// unfinishedRecord sets the flag "fscked" of the index's header. It lacks maildir.External.
func unfinishedRecord() []byte {
	const flagsOffset, fscked = 20, 4
	return maildir.HeaderRecord(0, flagsOffset, fscked)
}

// mapLock is a lock on a map's log whose owner has not yet written to another file.
type mapLock struct {
	log  *File
	size uint64 // of the log when it was locked
}

type mapLocks struct {
	mu   sync.Mutex // a leaf
	held map[user]mapLock
}

func (t *mapLocks) add(thread uint32, l mapLock) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.held[user{thread, l.log.Ino().Volume()}] = l
}

func (t *mapLocks) find(thread uint32, v objstore.VolumeID) (l mapLock, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l, found = t.held[user{thread, v}]
	return l, found
}

func (t *mapLocks) remove(thread uint32, log *File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if u := (user{thread, log.Ino().Volume()}); t.held[u].log == log {
		delete(t.held, u)
	}
}

func (t *mapLocks) released(log *File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.held, func(_ user, l mapLock) bool { return l.log == log })
}

// MapLocked follows the grant of a write lock on the log of an mdbox's map. After an error the
// caller must release the lock.
func (g *Guard) MapLocked(ctx context.Context, thread uint32, log *File) error {
	a, err := g.redeemCopyMark(ctx, log)
	if err == nil {
		g.maps.add(thread, mapLock{log, a.Size})
	}
	return err
}

// redeemCopyMark replaces a mark by an unfinished record. No other process may have the log's lock.
func (g *Guard) redeemCopyMark(ctx context.Context, log *File) (objstore.Attr, error) {
	a, err := g.fs.GetAttr(ctx, log.Ino())
	if err != nil || a.Mode&copyMark == 0 {
		return a, err
	} else if err := g.demandRebuild(ctx, log); err != nil {
		return a, err
	}
	return g.setCopyMark(ctx, log, false)
}

// InheritMapLock is MapLocked for a lock that the previous worker has granted.
func (g *Guard) InheritMapLock(thread uint32, log *File) {
	g.maps.add(thread, mapLock{log, math.MaxUint64})
}

// MapUnlocking precedes the release of that lock, except by close(2). Dovecot always unlocks the map
// before it closes the file. After an error the mark stays.
func (g *Guard) MapUnlocking(ctx context.Context, thread uint32, log *File) error {
	g.maps.remove(thread, log)
	if log.Fenced() || g.bars.check(thread, log.Ino().Volume()) != nil {
		return nil
	}
	_, err := g.setCopyMark(ctx, log, false)
	return err
}

// traceMapChange precedes each change of a file's data. If the thread has locked a map, it ensures
// that the store first has either a record in the map's log or the mark.
func (g *Guard) traceMapChange(ctx context.Context, thread uint32, ino objstore.Ino) error {
	l, found := g.maps.find(thread, ino.Volume())
	if !found || l.log.Ino() == ino {
		return nil
	}
	size, err := l.log.Size(ctx)
	switch {
	case err != nil:
	case size > l.size:
		err = g.fs.WriteBack(ctx, l.log.Ino())
	default:
		_, err = g.setCopyMark(ctx, l.log, true)
	}
	if err == nil {
		g.maps.remove(thread, l.log)
	}
	return err
}

// setCopyMark orders its change after the log's buffered writes, and fails if the lock is lost.
func (g *Guard) setCopyMark(ctx context.Context, log *File, marked bool) (objstore.Attr, error) {
	ctx, err := log.Pin(ctx)
	if err != nil {
		return objstore.Attr{}, err
	}
	a, err := g.fs.GetAttr(ctx, log.Ino())
	if err != nil || (a.Mode&copyMark != 0) == marked {
		return a, err
	}
	defer g.kernel.DropAttrs(log.Ino())
	change := objstore.SetAttr{Ino: log.Ino(), Set: objstore.SetMode, Mode: a.Mode&^objstore.ModeType ^ copyMark}
	return g.fs.SetAttr(ctx, change, false, cachefs.Caller{})
}

// demandRebuild appends an unfinished record to a locked log. Its search for the log's name costs
// less than the rebuild, which reads all messages.
func (g *Guard) demandRebuild(ctx context.Context, log *File) error {
	v := log.Ino().Volume()
	paths, err := objstore.Paths(ctx, g.fs, []objstore.Ino{log.Ino()})
	if err != nil {
		return fmt.Errorf("find the log of an mdbox's map: %w", err)
	}
	if !slices.ContainsFunc(paths[log.Ino()], func(p string) bool { return path.Base(p) == maildir.MapLogFile }) {
		return nil // the last owner has rotated the log, which Dovecot does only after a complete change
	}
	version := make([]byte, 1)
	if _, err := log.Read(ctx, version, 0); err != nil {
		return err
	}
	if version[0] != maildir.IndexLogVersion {
		g.log.Error("a copy in an mdbox was interrupted, and its index has an unknown version; run 'doveadm force-resync' for its user before the next purge",
			"volume", v, "version", version[0])
		return nil
	}
	g.files.interrupted.note(v)
	if _, err := log.Write(ctx, unfinishedRecord(), 0, cachefs.WriteOptions{Append: true}); err != nil {
		return err
	}
	log.DropPages()
	log.AwaitPages()
	g.log.Info("a copy in an mdbox was interrupted, so Dovecot will rebuild its indexes", "volume", v)
	return nil
}
