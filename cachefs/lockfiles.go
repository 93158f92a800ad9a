package cachefs

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// LockFiles knows the lock files that the programs on a mount hold. Its methods must not wait.
type LockFiles interface {
	// Holds reports whether the inode may be such a file.
	Holds(objstore.Ino) bool
	// HoldsIn reports whether the volume may contain one.
	HoldsIn(objstore.VolumeID) bool
	// Lose reports that the matching inodes are no longer held.
	Lose(match func(objstore.Ino) bool)
}

// SetLockFiles is called before the first request.
func (fs *FS) SetLockFiles(l LockFiles) { fs.shared.lockFiles.Store(&l) }

func (fs *FS) lockFiles() LockFiles {
	if l := fs.shared.lockFiles.Load(); l != nil {
		return *l
	}
	return noLockFiles{}
}

type noLockFiles struct{}

func (noLockFiles) Holds(objstore.Ino) bool        { return false }
func (noLockFiles) HoldsIn(objstore.VolumeID) bool { return false }
func (noLockFiles) Lose(func(objstore.Ino) bool)   {}

// LockFileHeld reports whether a mount with a lease holds a lock file. If a client of the
// volume does not respond, it waits for the end of that client's lease.
func (fs *FS) LockFileHeld(ctx context.Context, ino objstore.Ino) (bool, error) {
	if held := fs.lockFiles().Holds(ino); held || fs.shared.locks == nil {
		return held, nil
	}
	a, err := fs.shared.locks.Lock(ctx, locks.Request{Op: locks.Probe, Ino: ino})
	return !a.Granted, err
}

// answerProbe acknowledges p if it is a probe for a lock file, and reports whether it was.
func (fs *FS) answerProbe(p objstore.Push, ack func(objstore.Ack)) bool {
	if len(p.Events) != 1 || !locks.IsProbe(p.Events[0]) {
		return false
	}
	a := objstore.Ack{Seq: p.Seq}
	if ino := p.Events[0].Ino; fs.lockFiles().Holds(ino) {
		a.Busy = []objstore.Ino{ino}
	}
	ack(a)
	return true
}

// loseOverridden ends the lock files that a program on another host has removed.
func (fs *FS) loseOverridden(events []objstore.Event) {
	for _, e := range events {
		if l := fs.lockFiles(); (e.Kind == objstore.Removed || e.Kind == objstore.Moved) && l.Holds(e.Ino) {
			l.Lose(func(ino objstore.Ino) bool { return ino == e.Ino })
		}
	}
}

type lockCheckKey struct{}

// UnderLockFile returns the context for a change that needs a lock file. The change fails if the
// current lease ends first. A buffered write also fails if held does, which must not wait.
func (fs *FS) UnderLockFile(ctx context.Context, v objstore.VolumeID, held func() error) context.Context {
	return context.WithValue(fs.Pin(ctx, v), lockCheckKey{}, held)
}

// Pin returns the context for a change that must fail if the volume's current lease ends first.
func (fs *FS) Pin(ctx context.Context, v objstore.VolumeID) context.Context {
	if l := fs.shared.leases; l != nil {
		return l.Pin(ctx, v)
	}
	return ctx
}

// checkLockFile runs the check of UnderLockFile. Void loses the lock files before it discards the
// buffers, so a write that checks under file.mu is either refused or discarded.
func checkLockFile(ctx context.Context) error {
	if held, ok := ctx.Value(lockCheckKey{}).(func() error); ok {
		return held()
	}
	return nil
}

// DiscardWrites drops a file's buffered writes, which could otherwise overwrite those of a lock's
// next owner on another host. If there are any, the file's handles fail from now on.
func (fs *FS) DiscardWrites(ino objstore.Ino) {
	if f := fs.table.get(ino); f != nil && fs.shared.kernel() != nil {
		f.fence(false)
		fs.dropPages(ino)
	}
}
