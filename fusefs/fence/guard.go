package fence

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"pillarbox/cachefs"
	"pillarbox/fusefs/caller"
	"pillarbox/fusefs/fence/dotlock"
	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// Config connects a Guard to its mount.
type Config struct {
	FS       *cachefs.FS
	Callers  caller.Processes
	Kernel   KernelCache
	Journal  *dotlock.Journal
	ReadOnly bool // stale lock files stay
	Log      *slog.Logger
}

// KernelCache learns of the changes that a Guard makes on its own, to remove a stale lock file.
type KernelCache interface {
	// Changing marks a directory as changing until end is called.
	Changing(dir objstore.Ino) (end func())
	// DropDir invalidates a directory's attributes and listing.
	DropDir(dir objstore.Ino)
	// DropAttrs invalidates an inode's attributes.
	DropAttrs(objstore.Ino)
}

// Guard fences the processes of one mount. Each thread that its methods take must be waiting for
// the mount, so that the ID is still its own.
type Guard struct {
	fs       *cachefs.FS
	callers  caller.Processes
	kernel   KernelCache
	readOnly bool
	log      *slog.Logger

	files     *fileTable
	lockFiles *dotlock.Table
	bars      barTable
	reports   lossReports
	maps      mapLocks
	repairing sync.Map // the inodes of the mdbox files that Dovecot is replacing
}

// New returns a guard that holds the lock files in the journal.
func New(cfg Config) *Guard {
	lockFiles := dotlock.NewTable(cfg.FS, cfg.Callers, cfg.Journal, cfg.Log)
	return &Guard{
		fs: cfg.FS, callers: cfg.Callers, kernel: cfg.Kernel, readOnly: cfg.ReadOnly, log: cfg.Log,
		files:     newFileTable(cfg.Callers),
		lockFiles: lockFiles,
		bars:      barTable{callers: cfg.Callers, log: cfg.Log, lifted: lockFiles.ForgetLost},
		maps:      mapLocks{held: map[user]mapLock{}},
	}
}

// Recover confirms the lock files that a crashed process has left. It does not wait.
func (g *Guard) Recover(ctx context.Context) { g.lockFiles.Recover(ctx) }

// Kick bars a Dovecot process from a volume, and kills it if it is a session. It ignores other programs.
func (g *Guard) Kick(thread uint32, v objstore.VolumeID) {
	if g.callers.Identify(thread).IsDovecot() {
		g.files.interrupted.note(v)
	}
	if killed := g.bars.kick(thread, v); killed {
		g.lockFiles.Killed(thread)
	}
}

// KickIfRefused returns err, and kicks the thread if err means that it has lost a lock or a change.
func (g *Guard) KickIfRefused(thread uint32, v objstore.VolumeID, err error) error {
	if errors.Is(err, objstore.Fenced) || errors.Is(err, cachefs.ErrLost) {
		g.Kick(thread, v)
	}
	return err
}

// Interrupted handles a change of a name that a crash may or may not have let through. As after any
// other refusal, its caller is kicked, and loses a lock file of that name.
func (g *Guard) Interrupted(thread uint32, dir objstore.Ino, name string) {
	g.lockFiles.Refused(thread, dotlock.Name{Dir: dir, Name: name})
	g.Kick(thread, dir.Volume())
}

// EndSession kicks a Dovecot session whose request has failed in an outage, if it has an index of
// that account open. After a failed refresh of its folder, the session would acknowledge STORE and
// MOVE without executing them.
func (g *Guard) EndSession(thread uint32, v objstore.VolumeID) {
	if g.files.uses(thread, v) && g.callers.Identify(thread).Role == caller.Session {
		g.Kick(thread, v)
	}
}

// Track attributes a file to a thread that has opened it for writing. Only the first
// call of Track or Locked for a file counts.
func (g *Guard) Track(f *File, thread uint32) { g.files.track(f, thread) }

// Locked is Track for a thread that has just locked the file. Under this new lock, Dovecot would
// finish the transaction that it began under a lost one, so such a process is kicked.
// The result says whether this call has counted.
func (g *Guard) Locked(f *File, thread uint32) (first bool) {
	v := f.Ino().Volume()
	if g.files.check(thread, v, anyFile) != nil || g.lockFiles.HasLost(thread, v, maildir.UIDListLock) {
		g.Kick(thread, v)
	}
	return g.files.track(f, thread)
}

// Closed lifts the fence of a process at its close(2), because the file's release may follow its
// next call. The close of a child's copy does not count.
func (g *Guard) Closed(f *File, thread uint32) {
	g.files.closed(f, thread)
	g.maps.remove(thread, f)
}

// CloseFailed gives up the lock files that the caller would leave behind. Dovecot can crash on a
// fenced file, and other hosts cannot see that its process is gone.
func (g *Guard) CloseFailed(thread uint32, ino objstore.Ino) {
	g.lockFiles.CloseFailed(thread, ino)
	if g.callers.IsExitingDovecot(thread) {
		g.lockFiles.Killed(thread)
	}
}

// Release releases a file's handle, and forgets the file.
func (g *Guard) Release(f *File) {
	f.Release()
	g.files.released(f)
	g.maps.released(f)
}
