package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/stack"
	"pillarbox/internal/core/simsync"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// errKilled hides the results that a process obtains after its death.
var errKilled = fmt.Errorf("the process was killed: %w", objstore.Unavailable)

// process is a mount from its start to its end, across reloads. It has one session, and
// it stands in for the kernel and for package fusefs.
type process struct {
	sim  *simulation
	name string
	dir  string
	opt  stack.Options

	ctx    context.Context // ends when it is killed
	cancel context.CancelFunc

	serving  simsync.RWMutex // shared by system calls; exclusive during a reload
	stack    atomic.Pointer[stack.Stack]
	stopJobs func()

	mu    sync.Mutex
	files map[*file]struct{}
}

// startProcess waits until the cluster lets a new mount start.
func (s *simulation) startProcess(name string, opt stack.Options) *process {
	p := &process{sim: s, name: name, dir: s.enroll(pki.Client, name), opt: opt, files: map[*file]struct{}{}, stopJobs: func() {}}
	p.opt.KeyFile, p.opt.Pools, p.opt.Log = s.keyFile(), s.pools, s.trace.logger(name)
	p.ctx, p.cancel = context.WithCancel(s.ctx)
	p.stack.Store(p.connect(nil))
	return p
}

// connect returns nil if the process is killed meanwhile.
func (p *process) connect(resume *stack.Session) (st *stack.Stack) {
	opt := p.opt
	opt.Resume = resume
	p.sim.await("start "+p.name, time.Second, func() (err error) {
		if st, err = stack.Connect(p.ctx, p.dir, opt); p.killed() {
			return nil
		}
		if err == nil {
			st.FS.CommitNames()
		}
		return err
	})
	return st
}

func (p *process) killed() bool { return p.ctx.Err() != nil }

// kill cuts the process off. It then closes the stack, which can no longer reach anything.
func (p *process) kill(powerLoss bool) {
	p.cancel()
	p.sim.net.Kill(p.name, powerLoss)
	go func() { _ = p.close() }() // fails if anything was uncommitted
}

func (p *process) close() error {
	p.serving.Lock()
	defer p.serving.Unlock()
	p.stopJobs()
	if st := p.stack.Swap(nil); st != nil {
		return st.Close()
	}
	return nil
}

// lost returns how often the process has reported lost changes in a volume.
func (p *process) lost(vol objstore.VolumeID) (times uint64) {
	p.serving.RLock()
	defer p.serving.RUnlock()
	if st := p.stack.Load(); st != nil {
		times, _ = st.Client.Lost(vol)
	}
	return times
}

// delegated reports whether the process has the delegation of a volume.
func (p *process) delegated(vol objstore.VolumeID) bool {
	st := p.stack.Load()
	return st != nil && st.Client.Loan(vol) != 0
}

// call makes one system call.
func (p *process) call(fn func(context.Context, *cachefs.FS) error) error {
	p.serving.RLock()
	defer p.serving.RUnlock()
	if p.killed() {
		return errKilled
	}
	err := fn(p.ctx, p.stack.Load().FS)
	if p.killed() {
		return errKilled
	}
	return err
}

// reload passes the session and the open files to a new stack, as 'pillarbox reload' does.
// After an error the process must be killed.
func (p *process) reload(gap time.Duration) error {
	p.serving.Lock()
	defer p.serving.Unlock()
	old := p.stack.Load()
	if old == nil {
		return errKilled
	}
	p.stopJobs()
	if err := old.Commit(p.ctx); err != nil {
		p.sim.trace.add(faultEvent, "%s refuses the reload: %v", p.name, err)
		p.stopJobs = p.startJobs(old)
		return nil
	}
	p.stack.Store(nil)
	state, err := old.Suspend()
	if err != nil {
		p.cancel()
		return err
	}
	state, err = throughJSON(state)
	p.sim.must("pass the state of "+p.name, err)
	time.Sleep(gap)
	next := p.connect(state.Session)
	if next == nil {
		return errKilled
	}
	for f := range p.files { // no system call runs
		f.handle, err = next.FS.Reopen(f.handle.Ino(), f.handle.State())
		p.sim.must("reopen a file of "+p.name, err)
	}
	next.FS.Resume(state.Files)
	next.Client.Reclaim()
	p.stack.Store(next)
	p.stopJobs = p.startJobs(next)
	p.sim.trace.count("completed reloads")
	return nil
}

func (p *process) lookup(dir objstore.Ino, name string) (a objstore.Attr, err error) {
	err = p.call(func(ctx context.Context, fs *cachefs.FS) (err error) { a, err = fs.Lookup(ctx, dir, name); return err })
	return a, err
}

func (p *process) mkdir(dir objstore.Ino, name string) (ino objstore.Ino, err error) {
	err = p.call(func(ctx context.Context, fs *cachefs.FS) error {
		a, err := fs.Make(ctx, objstore.Create{Parent: dir, Name: name, Mode: objstore.ModeDir | 0o700})
		ino = a.Ino
		return err
	})
	return ino, err
}

func (p *process) link(ino objstore.Ino, to entry) error {
	return p.call(func(ctx context.Context, fs *cachefs.FS) error {
		_, err := fs.Link(ctx, objstore.Link{Ino: ino, Parent: to.dir, Name: to.name})
		return err
	})
}

func (p *process) rename(from, to entry) error {
	return p.call(func(ctx context.Context, fs *cachefs.FS) error {
		return fs.Rename(ctx, objstore.Rename{OldParent: from.dir, OldName: from.name, NewParent: to.dir, NewName: to.name})
	})
}

func (p *process) remove(e entry, isDir bool) error {
	return p.call(func(ctx context.Context, fs *cachefs.FS) error {
		return fs.Remove(ctx, objstore.Remove{Parent: e.dir, Name: e.name, Dir: isDir})
	})
}

// openDir returns the fsync of a directory that is opened now.
func (p *process) openDir(dir objstore.Ino) (fsync func() error) {
	var lost uint64
	opened := p.call(func(_ context.Context, fs *cachefs.FS) error { lost = fs.OpenDir(dir); return nil })
	return func() error {
		return errors.Join(opened, p.call(func(ctx context.Context, fs *cachefs.FS) error { return fs.SyncDir(ctx, dir, lost) }))
	}
}

// list reads a directory in small pages, with attributes.
func (p *process) list(dir objstore.Ino) ([]objstore.DirEntry, error) { return p.readDir(dir, true) }

func (p *process) readDir(dir objstore.Ino, attrs bool) (all []objstore.DirEntry, err error) {
	const pageSize = 20
	for after := uint64(0); ; after = all[len(all)-1].Cookie {
		var page []objstore.DirEntry
		err := p.call(func(ctx context.Context, fs *cachefs.FS) (err error) {
			if page, err = fs.ReadDir(ctx, dir, after, pageSize, attrs); err == nil && attrs {
				fs.Listed(dir, after == 0, len(page) < pageSize, page)
			}
			return err
		})
		if all = append(all, page...); err != nil || len(page) < pageSize {
			return all, err
		}
	}
}

// entry is a name in a directory.
type entry struct {
	dir  objstore.Ino
	name string
}

// file is a file descriptor. A reload replaces its handle.
type file struct {
	proc   *process
	ino    objstore.Ino
	handle *cachefs.Handle
}

func (p *process) create(e entry) (*file, error) {
	return p.newFile(func(ctx context.Context, fs *cachefs.FS) (*cachefs.Handle, error) {
		_, h, err := fs.Create(ctx, objstore.Create{Parent: e.dir, Name: e.name, Mode: objstore.ModeRegular | 0o600})
		return h, err
	})
}

func (p *process) open(ino objstore.Ino) (*file, error) {
	return p.newFile(func(ctx context.Context, fs *cachefs.FS) (*cachefs.Handle, error) { return fs.Open(ctx, ino) })
}

func (p *process) newFile(open func(context.Context, *cachefs.FS) (*cachefs.Handle, error)) (*file, error) {
	f := &file{proc: p}
	return f, p.call(func(ctx context.Context, fs *cachefs.FS) (err error) {
		if f.handle, err = open(ctx, fs); err != nil {
			return err
		}
		f.ino = f.handle.Ino()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.files[f] = struct{}{}
		return nil
	})
}

func (f *file) call(fn func(context.Context, *cachefs.Handle) error) error {
	return f.proc.call(func(ctx context.Context, _ *cachefs.FS) error {
		return fn(ctx, f.handle)
	})
}

// write returns the offset at which the data was stored.
func (f *file) write(data []byte, off uint64, opt cachefs.WriteOptions) (at uint64, err error) {
	err = f.call(func(ctx context.Context, h *cachefs.Handle) (err error) {
		at, err = h.Place(ctx, data, off, opt)
		return err
	})
	return at, err
}

func (f *file) readAll() (data []byte, err error) {
	for size := 32 << 10; ; size *= 2 {
		buf, n := make([]byte, size), 0
		err := f.call(func(ctx context.Context, h *cachefs.Handle) (err error) {
			n, err = h.Read(ctx, buf, uint64(len(data)))
			return err
		})
		if data = append(data, buf[:n]...); err != nil || n < size {
			return data, err
		}
	}
}

func (f *file) fsync() error {
	return f.call(func(ctx context.Context, h *cachefs.Handle) error { return h.Fsync(ctx) })
}

func wholeFile(op locks.Op, owner uint64) locks.Request {
	return locks.Request{Op: op, Lock: locks.Lock{Owner: locks.Owner{ID: owner}, Write: true, End: objstore.MaxFileSize}}
}

// lock waits for an exclusive lock. The timeout acts like the alarm that Dovecot sets.
func (f *file) lock(owner uint64, timeout time.Duration) (granted bool, err error) {
	err = f.call(func(ctx context.Context, h *cachefs.Handle) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		a, err := h.Lock(ctx, wholeFile(locks.Wait, owner))
		if err != nil && ctx.Err() != nil {
			return nil
		}
		granted = a.Granted
		return err
	})
	return granted, err
}

func (f *file) unlock(owner uint64) error {
	return f.proc.call(func(ctx context.Context, _ *cachefs.FS) error {
		_, err := f.handle.Lock(ctx, wholeFile(locks.Unlock, owner))
		return err
	})
}

func (f *file) close() error {
	flushed := f.call(func(ctx context.Context, h *cachefs.Handle) error { return h.FlushDurably(ctx) })
	return errors.Join(flushed, f.proc.call(func(context.Context, *cachefs.FS) error {
		f.handle.Release()
		f.proc.mu.Lock()
		defer f.proc.mu.Unlock()
		delete(f.proc.files, f)
		return nil
	}))
}

func (p *process) readFile(ino objstore.Ino) ([]byte, error) {
	f, err := p.open(ino)
	if err != nil {
		return nil, err
	}
	data, err := f.readAll()
	return data, errors.Join(err, f.close())
}
