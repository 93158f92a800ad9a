package merge

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
	"pillarbox/objstore/lostgroup"
)

// Probe answers questions about the live store inside conditions. After a failure its answer is "missing", and Err
// has the cause. A caller must therefore check Err before it acts on the answers. It is safe for concurrent use.
type Probe struct {
	ctx   context.Context
	store Store

	mu  sync.Mutex
	err error
}

// NewProbe returns a Probe for one decision, or for the plan of one account.
func (m *Mount) NewProbe(ctx context.Context) *Probe { return &Probe{ctx: ctx, store: m.Store} }

// Err returns the first failure.
func (p *Probe) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

func (p *Probe) record(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = ignoreMissing(err)
	}
}

// Stat returns zero attributes for a missing file. It does not follow a link at the end of the path.
func (p *Probe) Stat(path string) objstore.Attr {
	a, err := p.store.Stat(p.ctx, path)
	if err != nil || a == nil {
		p.record(err)
		return objstore.Attr{}
	}
	return *a
}

// Exists reports whether a directory has an entry. The name "." stands for the directory itself.
func (p *Probe) Exists(dir, name string) bool { return p.Stat(filepath.Join(dir, name)).Ino != 0 }

// List returns no entries for a missing directory.
func (p *Probe) List(dir string) []objstore.DirEntry {
	entries, err := p.store.List(p.ctx, dir)
	p.record(err)
	return entries
}

// IsClosed reports whether a restore from the trash is filling a directory, or was interrupted.
func (p *Probe) IsClosed(path string) bool { return p.belongsToRoot(path, ClosedMode) }

func (p *Probe) isOpen(path string) bool { return p.Exists(path, ".") && !p.IsClosed(path) }

// IsClosedByBackup is IsClosed for the copy of a whole account from a snapshot.
func (p *Probe) IsClosedByBackup(path string) bool {
	return p.belongsToRoot(path, lostgroup.DefersMode|0o700)
}

func (p *Probe) belongsToRoot(path string, mode uint32) bool {
	a := p.Stat(path)
	return a.Uid == 0 && a.Mode&^unix.S_ISGID == objstore.ModeDir|mode
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENAMETOOLONG) { // no mail server reaches such a path
		return nil
	}
	return err
}
