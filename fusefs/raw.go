package fusefs

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/cachefs"
	"pillarbox/fusefs/caller"
	"pillarbox/fusefs/fence"
	"pillarbox/fusefs/internal/inotify"
	"pillarbox/fusefs/internal/kernelcache"
	"pillarbox/fusefs/internal/restart"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// raw translates the kernel's requests.
type raw struct {
	fuse.RawFileSystem // ENOSYS for everything not offered
	fs                 *cachefs.FS
	ctx                context.Context // of all requests; not cancelled
	log                *slog.Logger
	shared             bool        // a cluster's mount, which handles locks
	skipOpenDir        atomic.Bool // the kernel can do without OPENDIR

	callers  caller.Processes
	readers  dovecotReaders
	guard    *fence.Guard
	mapLogs  *fence.MapLogs // used on a single node
	cache    *kernelcache.Cache
	events   *inotify.Replayer
	restarts *restart.Table
	mappings *mappingCheck
	writes   *writeBack

	handles   handles
	owners    lockOwners
	objects   objectLocks
	writers   writers
	meter     meter
	lockMeter lockMeter
	away      awayLog
	alarms    wait.Alarms
}

var _ fuse.RawFileSystem = (*raw)(nil)

func volumeOf(in *fuse.InHeader) objstore.VolumeID { return objstore.Ino(in.NodeId).Volume() }

// beginChange marks the request's directory as changing.
func (r *raw) beginChange(dir uint64) kernelcache.Change {
	return r.cache.BeginChange(objstore.Ino(dir), objstore.Ino(dir))
}

func (r *raw) String() string { return fsType }

// Init implements fuse.RawFileSystem.
func (r *raw) Init(s *fuse.Server) {
	r.skipOpenDir.Store(s.KernelSettings().Flags64()&fuse.CAP_NO_OPENDIR_SUPPORT != 0)
}

// Forget passes on that the kernel has nothing left of a node. There is nothing
// to count: it gives back all its lookups at once.
func (r *raw) Forget(nodeid, _ uint64) { r.fs.Forget(objstore.Ino(nodeid)) }
