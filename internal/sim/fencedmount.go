package sim

import (
	"context"
	"errors"
	"syscall"

	"pillarbox/cachefs"
	"pillarbox/fusefs/caller/callertest"
	"pillarbox/fusefs/fence"
	"pillarbox/fusefs/fence/dotlock"
	"pillarbox/internal/core/simsync"
	"pillarbox/objstore"
)

// fencedMount is a mount whose system calls pass a fence.Guard, as they do in package fusefs.
// All names are in one directory. It cannot reload.
type fencedMount struct {
	*process
	guard   *fence.Guard
	callers callertest.Host
	folder  objstore.Ino
	dirLock simsync.Mutex // the kernel's
}

func newFencedMount(p *process, folder objstore.Ino) *fencedMount {
	m, fs := &fencedMount{process: p, folder: folder}, p.stack.Load().FS
	fs.SetKernel(noCache{})
	m.guard = fence.New(fence.Config{FS: fs, Callers: &m.callers, Kernel: noCache{}, Journal: new(dotlock.Journal), Log: p.opt.Log})
	return m
}

// noCache is a kernel that caches nothing.
type noCache struct{ cachefs.NoKernel }

func (noCache) Changing(objstore.Ino) func() { return func() {} }
func (noCache) DropDir(objstore.Ino)         {}
func (noCache) DropAttrs(objstore.Ino)       {}

// program makes the system calls of one process on a fencedMount.
type program struct {
	*callertest.Process
	mount   *fencedMount
	guard   *fence.Guard
	refused bool // a fence has refused one of its changes
}

func (p *program) call(fn func(context.Context, *cachefs.FS) error) error {
	if p.HasEnded() {
		return errKilled
	}
	return p.mount.call(fn)
}

func (p *program) change(fn func(context.Context) error) error {
	err := p.call(func(ctx context.Context, _ *cachefs.FS) error { return fn(ctx) })
	p.refused = p.refused || errors.Is(err, objstore.Fenced)
	return err
}

func (p *program) changeNames(fn func(context.Context) error) error {
	p.mount.dirLock.Lock()
	defer p.mount.dirLock.Unlock()
	return p.change(fn)
}

func (p *program) lookup(name string) (a objstore.Attr, err error) {
	err = p.call(func(ctx context.Context, _ *cachefs.FS) (err error) {
		if a, err = p.guard.Lookup(ctx, p.mount.folder, name); err != nil {
			p.guard.StatFailed(p.PID, p.mount.folder, err)
		}
		return err
	})
	return a, err
}

func (p *program) create(name string) (*fence.File, error) {
	f, c := new(fence.File), objstore.Create{Parent: p.mount.folder, Name: name, Mode: objstore.ModeRegular | 0o600}
	return f, p.changeNames(func(ctx context.Context) (err error) {
		if _, f.Handle, err = p.guard.Create(ctx, p.PID, syscall.O_RDWR|syscall.O_EXCL, c, (*cachefs.FS).Create); err == nil {
			p.guard.Track(f, p.PID)
		}
		return err
	})
}

// open opens a file for reading and writing.
func (p *program) open(name string) (*fence.File, error) {
	a, err := p.lookup(name)
	if err != nil {
		return nil, err
	}
	f := new(fence.File)
	return f, p.call(func(ctx context.Context, fs *cachefs.FS) (err error) {
		if f.Handle, err = fs.Open(ctx, a.Ino); err == nil {
			p.guard.Track(f, p.PID)
		}
		return err
	})
}

func (p *program) readAll(f *fence.File) (text string, _ error) {
	for buf, n := make([]byte, 32<<10), 0; ; {
		err := p.call(func(ctx context.Context, _ *cachefs.FS) (err error) {
			n, err = p.guard.Read(ctx, p.PID, f, buf, uint64(len(text)))
			return err
		})
		if text += string(buf[:n]); err != nil || n < len(buf) {
			return text, err
		}
	}
}

func (p *program) write(f *fence.File, text string, off int) error {
	return p.change(func(ctx context.Context) error {
		return p.guard.ChangeData(ctx, p.PID, f.Ino(), func(ctx context.Context) error {
			_, err := f.Write(ctx, []byte(text), uint64(off), cachefs.WriteOptions{})
			return err
		})
	})
}

func (p *program) fsync(f *fence.File) error {
	return p.change(func(ctx context.Context) error {
		return p.guard.SyncFile(p.PID, f, true, func() error { return f.Fsync(ctx) })
	})
}

// close also works in a killed process, whose files the kernel closes.
func (p *program) close(f *fence.File) error {
	return p.mount.call(func(ctx context.Context, _ *cachefs.FS) error {
		err := f.FlushDurably(ctx)
		if err != nil {
			p.guard.CloseFailed(p.PID, f.Ino())
		}
		p.guard.Closed(f, p.PID)
		p.guard.Release(f)
		return err
	})
}

func (p *program) unlink(name string) error {
	return p.changeNames(func(ctx context.Context) error {
		return p.guard.Remove(ctx, p.PID, objstore.Remove{Parent: p.mount.folder, Name: name})
	})
}

// renameDurably also syncs the directory.
func (p *program) renameDurably(from, to string) error {
	dir := p.mount.folder
	known := p.guard.OpenDir(p.PID, dir)
	err := p.changeNames(func(ctx context.Context) error {
		return p.guard.Rename(ctx, p.PID, objstore.Rename{OldParent: dir, OldName: from, NewParent: dir, NewName: to})
	})
	if err != nil {
		return err
	}
	return p.call(func(ctx context.Context, _ *cachefs.FS) error { return p.guard.SyncDir(ctx, p.PID, dir, known) })
}
