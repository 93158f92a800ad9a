package fusefs

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/cachefs"
	"pillarbox/fusefs/internal/restart"
	"pillarbox/internal/core/caller"
	"pillarbox/internal/core/fence"
	"pillarbox/objstore"
)

// raw serves the kernel's requests.
type raw struct {
	fuse.RawFileSystem // ENOSYS for everything not offered
	fs                 *cachefs.FS
	ctx                context.Context // of all requests; not cancelled
	log                *slog.Logger
	timeout            time.Duration
	dirTimeout         time.Duration
	shared             bool
	skipOpenDir        atomic.Bool // the kernel can do without OPENDIR
	leaving            atomic.Bool // a hand-over is near: the kernel caches no more delegated names
	notifier           *notifier
	handles            handles
	writers            writers
	dirs               dirClock
	access             accessClock
	shown              shown // names of directories
	arriving           shown // new names of directories that other hosts have just moved
	kept               kept  // of volumes that are lent to this host
	keptDirs           keptDirs
	callers            caller.Processes
	guard              *fence.Guard
	restarts           *restart.Table
	gates              *restart.Gates
	stalledAccounts    sync.Map // has the restart.Name of each account whose lookup has just restarted
	lockMeter          lockMeter
	owners             lockOwners
	events             *events // nil: nobody else changes the store
	meter              meter
	away               awayLog
}

var _ fuse.RawFileSystem = (*raw)(nil)

func volumeOf(in *fuse.InHeader) objstore.VolumeID { return objstore.Ino(in.NodeId).Volume() }

func (r *raw) String() string { return fsType }

// Init implements fuse.RawFileSystem.
func (r *raw) Init(s *fuse.Server) {
	r.skipOpenDir.Store(s.KernelSettings().Flags64()&fuse.CAP_NO_OPENDIR_SUPPORT != 0)
}

// Forget passes on that the kernel has nothing left of a node. There is nothing
// to count: it gives back all its lookups at once.
func (r *raw) Forget(nodeid, _ uint64) { r.fs.Forget(objstore.Ino(nodeid)) }

// dirClock tells whether the names of a directory changed while its attributes
// were being read. Directories share slots; a collision costs a little caching.
type dirClock struct {
	any   dirSlot // changes of every directory
	slots [256]dirSlot
}

type dirSlot struct{ begun, ended atomic.Uint64 }

func (c *dirClock) slot(node uint64) *dirSlot { return &c.slots[spread(node)] }

// spread makes a node's number one of 256.
func spread(node uint64) uint64 { return node * 0x9e3779b97f4a7c15 >> 56 }

// change marks the directories as changing until the returned function is called.
func (c *dirClock) change(a, b uint64) func() {
	slots := [...]*dirSlot{&c.any, c.slot(a), c.slot(b)}
	for _, s := range slots {
		s.begun.Add(1)
	}
	return func() {
		for _, s := range slots {
			s.ended.Add(1)
		}
	}
}

// dirMoment is what a slot showed before attributes were read.
type dirMoment struct {
	slot  *dirSlot
	begun uint64
	quiet bool
}

func (s *dirSlot) now() dirMoment {
	ended := s.ended.Load()
	begun := s.begun.Load()
	return dirMoment{s, begun, begun == ended}
}

// unchanged says that nothing has changed since.
func (m dirMoment) unchanged() bool { return m.quiet && m.slot.begun.Load() == m.begun }
