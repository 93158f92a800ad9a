package mailimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/migrate/uncached"
)

// Mirror makes a directory that nothing else uses equal to an account. It needs no journal,
// because a file gets its name only after it is synced and verified. It trusts no cache of the
// source's filesystem, because other hosts may write there.
type Mirror struct {
	Src, Dst string
	Workers  int
	// Closed is nil while the account is in use. Files that change meanwhile are then left to the
	// next pass. Otherwise it has the original modes, by inode number, of the files that the caller has closed.
	Closed map[uint64]uint32
	// Quick trusts that a Maildir message has not changed since the last pass if its name has not.
	Quick bool
	// Visit is called before a file is examined or copied, with the bytes to copy. It may wait.
	Visit func(ctx context.Context, bytes int64) error
	// Refused is called for an extended attribute that Dst does not accept.
	Refused func(name string)
}

type mirrorPass struct {
	Mirror
	stager  stager
	onStore bool     // one sync covers the whole account; see stager
	subdirs []*entry // that the last pass has filled

	mu    sync.Mutex
	links map[inode]string // the first copy of each file that has several names
	later []*entry         // their other names in the current directory
}

var spareBuffers = sync.Pool{New: func() any { return newBuffers() }}

func withBuffers(fn func(*buffers) error) error {
	b := spareBuffers.Get().(*buffers)
	defer spareBuffers.Put(b)
	return fn(b)
}

// Run makes one pass. Only root can enter Dst afterwards.
func (m Mirror) Run(ctx context.Context) error {
	top := &entry{src: m.Src, rel: "."}
	if err := uncached.Lstat(m.Src, &top.st); err != nil {
		return at("lstat", m.Src, err)
	}
	dst, err := openOrMakeDir(m.Dst)
	if err != nil {
		return err
	}
	defer func() { _ = dst.Close() }() // it was only synced
	p := &mirrorPass{Mirror: m, links: map[inode]string{}}
	if p.onStore, err = p.stager.isOnStore(dst); err != nil {
		return err
	}
	if err := keepForRoot(dst); err != nil {
		return err
	}
	if err := p.dir(ctx, top, false); err != nil || m.Closed == nil {
		return err
	}
	if err := p.finishDirs(top); err != nil || !p.onStore {
		return err
	}
	return dst.Sync()
}

func openOrMakeDir(path string) (*os.File, error) {
	if _, err := os.Lstat(path); err != nil {
		if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	return os.OpenFile(path, unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
}

// keepForRoot avoids needless changes, because each change of a directory waits for the store.
func keepForRoot(dir *os.File) error {
	var st unix.Stat_t
	if unix.Fstat(int(dir.Fd()), &st) == nil && st.Uid == 0 && st.Gid == 0 && st.Mode&0o7777 == 0o700 {
		return nil
	}
	return errors.Join(dir.Chown(0, 0), dir.Chmod(0o700))
}

// finishDirs gives the directories their attributes, several at a time. The top is last, because it keeps other users out.
func (p *mirrorPass) finishDirs(top *entry) error {
	var dirs errgroup.Group
	dirs.SetLimit(batchParallel)
	for _, e := range p.subdirs {
		dirs.Go(func() error { return p.finishDir(e) })
	}
	if err := dirs.Wait(); err != nil {
		return err
	}
	return p.finishDir(top)
}

func (p *mirrorPass) finishDir(e *entry) error {
	a, err := e.attrs()
	if err != nil {
		return err
	}
	if err := a.apply(p.dst(e.rel), false, p.Refused); err != nil || p.onStore {
		return err
	}
	return syncPath(p.dst(e.rel))
}

func (p *mirrorPass) dst(rel string) string { return filepath.Join(p.Dst, rel) }

// excuse drops the errors that an account in use causes.
func (p *mirrorPass) excuse(err error) error {
	if p.Closed == nil && slices.ContainsFunc([]error{fs.ErrNotExist, unix.ESTALE, errChanged, errUnequal}, func(e error) bool { return errors.Is(err, e) }) {
		return nil
	}
	return err
}

// transient reports whether a file belongs to an operation that cannot end in the copy. A mail
// server could otherwise deliver the part of a message that was copied. Snapshots are left out too.
func transient(dir *entry, d fs.DirEntry) bool {
	name := d.Name()
	switch {
	case d.IsDir():
		return IsSnapshotDir(filepath.Join(dir.src, name))
	case d.Type() == fs.ModeSymlink:
		return false
	case dir.besideCur && maildir.IsPart(filepath.Base(dir.src)):
		return filepath.Base(dir.src) == "tmp" || !d.Type().IsRegular()
	case maildir.HasRole(name, maildir.LockLike):
		return dir.isMaildir || maildir.HasRole(name, maildir.Lock|maildir.DovecotLike)
	}
	return !d.Type().IsRegular() || strings.HasPrefix(name, maildir.TempPrefix) && slices.Contains([]string{maildir.DboxMails, maildir.MdboxStorage}, filepath.Base(dir.src))
}

// dir updates the contents of a directory. The copy of a new one is empty.
func (p *mirrorPass) dir(ctx context.Context, e *entry, isNew bool) error {
	list, err := uncached.ReadDir(e.src)
	if err != nil {
		return err
	}
	e.isMaildir = HasMaildirParts(e.src)
	list = slices.DeleteFunc(list, func(d fs.DirEntry) bool { return transient(e, d) })
	messages := e.besideCur && maildir.IsPart(filepath.Base(e.src))
	var present map[string]bool
	if !isNew {
		if present, err = p.prune(p.dst(e.rel), list, messages); err != nil {
			return err
		}
	}
	files, running := errgroup.WithContext(ctx)
	files.SetLimit(p.Workers)
	for _, d := range list {
		if unchanged := p.Quick && messages && present[d.Name()]; !d.IsDir() && !unchanged && running.Err() == nil {
			files.Go(func() error { return p.excuse(p.child(running, e, d, messages)) })
		}
	}
	err = errors.Join(files.Wait(), p.stager.flush(), ctx.Err())
	for _, name := range p.later { // their first names exist now
		if err == nil {
			err = p.excuse(p.file(ctx, name, messages, p.links[inodeOf(&name.st)]))
		}
	}
	p.later, err = nil, errors.Join(err, p.stager.flush())
	for _, d := range list {
		if d.IsDir() && err == nil {
			err = p.excuse(p.child(ctx, e, d, false))
		}
	}
	return err
}

// prune removes what a directory has beyond the wanted entries, and renames the messages whose
// flags have changed. It returns the wanted names that were there already.
func (p *mirrorPass) prune(dir string, wanted []fs.DirEntry, messages bool) (map[string]bool, error) {
	have, err := os.ReadDir(dir)
	types, present, renamed := map[string]fs.FileMode{}, map[string]bool{}, map[string]string{}
	for _, d := range wanted {
		types[d.Name()] = d.Type()
	}
	for _, d := range have {
		if t, ok := types[d.Name()]; ok && t == d.Type() {
			present[d.Name()] = true
		}
	}
	for _, d := range wanted {
		if messages && !present[d.Name()] && d.Type().IsRegular() {
			renamed[maildir.UniqueName(d.Name())] = d.Name()
		}
	}
	for _, d := range have {
		switch path, to := filepath.Join(dir, d.Name()), renamed[maildir.UniqueName(d.Name())]; {
		case err != nil || present[d.Name()]:
		case to != "" && d.Type().IsRegular():
			err = os.Rename(path, filepath.Join(dir, to))
		default:
			err = os.RemoveAll(path)
		}
	}
	return present, err
}

func (p *mirrorPass) child(ctx context.Context, parent *entry, d fs.DirEntry, message bool) error {
	e, err := entryAt(filepath.Join(parent.src, d.Name()))
	if err := errors.Join(err, p.Visit(ctx, 0)); err != nil {
		return err
	}
	e.rel, e.besideCur, e.cold = filepath.Join(parent.rel, d.Name()), parent.isMaildir, p.Closed != nil
	if mode, ok := p.Closed[e.st.Ino]; ok && e.st.Mode&0o7777 == mode&^0o222 {
		e.st.Mode = e.st.Mode&unix.S_IFMT | mode
	}
	switch {
	case d.IsDir() != (e.kind == dirKind):
		return fmt.Errorf("%s %w", e.src, errChanged)
	case d.IsDir():
		err := os.Mkdir(p.dst(e.rel), 0o700)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if p.Closed != nil {
			p.subdirs = append(p.subdirs, e)
		}
		return p.dir(ctx, e, err == nil)
	}
	if e.st.Nlink > 1 && !p.isFirstName(e) {
		return nil
	}
	return p.file(ctx, e, message, "")
}

// isFirstName leaves any other name of a file for later.
func (p *mirrorPass) isFirstName(e *entry) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.links[inodeOf(&e.st)] != "" {
		p.later = append(p.later, e)
		return false
	}
	p.links[inodeOf(&e.st)] = p.dst(e.rel)
	return true
}

// file updates one file or symlink. First is the copy of another of its names, or "". A Maildir
// message never changes in place, but other files can do so within one tick of the clock.
func (p *mirrorPass) file(ctx context.Context, e *entry, message bool, first string) error {
	const clockSkew = 60 // seconds
	dst := p.dst(e.rel)
	var st unix.Stat_t
	resembles := func(path string) bool {
		return unix.Lstat(path, &st) == nil && st.Size == e.st.Size && st.Mtim == e.st.Mtim && st.Uid == e.st.Uid && st.Gid == e.st.Gid && st.Mode&^0o077 == e.st.Mode&^0o077
	}
	similar := resembles(dst)
	if similar && (message || p.Closed == nil || e.st.Ctim.Sec+clockSkew < st.Ctim.Sec) {
		return nil
	}
	it, err := e.item()
	if err != nil {
		return err
	}
	it.anchorLink(p.Src)
	if similar {
		equal := false
		err := withBuffers(func(b *buffers) (err error) { equal, err = it.equals(dst, &st, b, false); return err })
		if equal || err != nil {
			return err
		}
	}
	if first != "" && unix.Access(dst, unix.F_OK) != nil && resembles(first) {
		linked := false
		link := func(tmp string, _ bool) error { err := os.Link(first, tmp); linked = err == nil; return err }
		if err := p.stager.put(&stagedFile{path: dst, replace: true, create: link, done: p.excuse}); linked || err != nil && !errors.As(err, new(*os.LinkError)) {
			return err
		}
	}
	if err := p.Visit(ctx, it.size); err != nil {
		return err
	}
	return p.stager.put(it.verified(dst, p.Refused, p.excuse))
}

func entryAt(path string) (*entry, error) {
	e := &entry{src: path, kind: fileKind}
	err := uncached.Lstat(path, &e.st)
	switch e.st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		e.kind = dirKind
	case unix.S_IFLNK:
		e.kind = symlinkKind
	}
	return e, at("lstat", path, err)
}

// anchorLink makes a relative link absolute if it leaves a directory. Its target may not be beside the copy.
func (it *item) anchorLink(top string) {
	if it.target == "" || filepath.IsAbs(it.target) {
		return
	}
	if target := filepath.Join(filepath.Dir(it.from), it.target); !within(top, target) {
		it.target = target
	}
}

// verified is a copy that gets its name only after it was read back.
func (it *item) verified(dst string, refused func(string), done func(error) error) *stagedFile {
	return &stagedFile{
		path: dst, size: it.size, replace: true,
		create: func(tmp string, onStore bool) error {
			return withBuffers(func(b *buffers) error { return it.create(tmp, onStore, b, refused) })
		},
		check: func(tmp string) error {
			var st unix.Stat_t
			if err := unix.Lstat(tmp, &st); err != nil {
				return at("lstat", tmp, err)
			}
			return withBuffers(func(b *buffers) error {
				if equal, err := it.equals(tmp, &st, b, true); !equal {
					return cmp.Or(err, errUnequal)
				}
				return nil
			})
		},
		done: func(err error) error { return done(at("copy", it.from, err)) },
	}
}

// CopyOne copies a file, a symlink, or a directory without its contents. Dst appears only when it is complete.
func CopyOne(src, dst string, refused func(name string)) error {
	e, err := entryAt(src)
	if err != nil {
		return err
	}
	if e.kind == fileKind {
		mode, err := ModeOfCopy(src, dst, e.st.Mode)
		if err != nil {
			return err
		}
		e.st.Mode, e.confined = mode, mode != e.st.Mode
	}
	it, err := e.item()
	if err != nil {
		return err
	}
	f := it.verified(dst, refused, func(err error) error { return err })
	if e.kind == dirKind {
		f.check, f.create = nil, func(tmp string, _ bool) error {
			return errors.Join(afresh(tmp, func() error { return os.Mkdir(tmp, 0o700) }), it.attrs.apply(tmp, false, refused))
		}
	}
	var s stager
	return errors.Join(s.put(f), s.flush())
}
