package fusefs

import (
	"context"
	"errors"
	"runtime"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/cachefs"
	"pillarbox/fusefs/caller"
	"pillarbox/fusefs/fence"
	"pillarbox/fusefs/internal/conn"
	"pillarbox/fusefs/internal/inotify"
	"pillarbox/fusefs/internal/journal"
	"pillarbox/fusefs/internal/kernelcache"
	"pillarbox/fusefs/internal/restart"
	"pillarbox/objstore"
)

// newMounted connects the parts of a mount, and leaves it paused. Crashed says how the previous process has ended.
func newMounted(point string, fs *cachefs.FS, o Options, c *Connection, callers caller.Processes, crashed bool) (*Mounted, error) {
	j, err := journal.Map(c.Journal)
	if err != nil {
		return nil, err
	}
	notifier, err := conn.NewNotifier(c.Device, c.Init, o.serverOptions())
	if err != nil {
		return nil, errors.Join(err, j.Unmap())
	}
	if crashed {
		j.RecordCrash()
	}
	r := &raw{
		RawFileSystem: fuse.NewDefaultRawFileSystem(),
		fs:            fs,
		ctx:           context.WithoutCancel(o.Base),
		log:           o.Log,
		shared:        o.Shared,
		callers:       callers,
		objects:       objectLocks{fs: fs},
		handles:       handles{m: map[uint64]*handle{}, files: map[objstore.Ino]*openFile{}, journal: j},
	}
	m := &Mounted{point: point, conn: c, raw: r, notifier: notifier, crashed: crashed, done: make(chan struct{})}

	caching := kernelcache.Config{Base: r.ctx, Kernel: notifier, Store: fs, OpenFile: r.handles.size, DirTimeout: o.DirTimeout}
	if o.Shared {
		r.cache, m.cluster = kernelcache.NewCluster(caching)
	} else {
		r.cache = kernelcache.NewSingleNode(caching, o.Timeout)
	}
	r.guard = fence.New(fence.Config{FS: fs, Callers: callers, Kernel: r.cache, Journal: &j.LockFiles, ReadOnly: o.ReadOnly, Log: o.Log})
	if o.FollowsDead {
		r.guard.FollowDeadMount()
	}
	r.mapLogs = fence.NewMapLogs(r.guard)
	r.writes = &writeBack{ctx: r.ctx, fs: fs, handles: &r.handles}
	r.mappings = &mappingCheck{r.ctx, fs, &r.handles, o.Log}

	restarts := restartConfig(callers, r.cache)
	r.restarts, m.gates = restart.NewTable(restarts, &j.Restarts), restart.NewGates(restarts)
	inner := &restarting{measured: measured{r}, cluster: m.cluster, gates: m.gates}
	r.events = inotify.New(inotify.Config{
		Base: r.ctx, Command: o.Helper, Point: point, Dev: c.Dev, Store: fs, Cache: r.cache,
		Journal: &j.Watches, Log: o.Log, MayEvict: o.Shared, Stalled: inner.stalled,
	})
	r.cache.SetHelper(r.events)

	m.server = r.events.Wrap(guarded{inner}, helperMount{r})
	m.service = conn.NewService(conn.Config{
		Base: r.ctx, Device: c.Device, Init: c.Init, Options: o.serverOptions(), Notifier: notifier,
		FS: m.server, WaitForLock: measured{r}.waitForLock, Cache: r.cache, Helper: r.events,
		Idle: r.restarts.Idle, Unmounted: m.unmounted,
	})

	fs.ExpectForget()
	if o.Shared {
		fs.CommitNames()
		fs.SetCrashLosses(j)
		fs.SetKernel(kernel{m.cluster, r.events, r.mappings})
	} else {
		fs.WriteThroughControlFiles()
	}
	return m, nil
}

// unmounted cleans up after the kernel has ended the connection. The journal stays mapped
// until the FS is garbage, because its lock files or a run that was stopped earlier may still use it.
func (m *Mounted) unmounted() {
	m.ending.Do(func() {
		m.raw.writes.stop()
		m.raw.events.Close()
		m.notifier.Resume()
		m.raw.restarts.Close()
		m.notifier.Close()
		_ = m.conn.Close() // nothing is written through it
		runtime.AddCleanup(m.raw.fs, func(j *journal.Journal) { _ = j.Unmap() }, m.raw.handles.journal)
		close(m.done)
	})
}
