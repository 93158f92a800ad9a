package mailimport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/mutable"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/migrate/uncached"
)

// Names of files being written: a dot keeps mail software away from them, and
// a run that goes on finds the ones left by a killed run.
const (
	tempPrefix = mutable.ImportPrefix
	tempLen    = len(tempPrefix) + 16
)

func tempName(path string) string {
	return filepath.Join(filepath.Dir(path), mutable.ImportName(filepath.Base(path)))
}

// item is a file to be put in place, or a symlink.
type item struct {
	rel    string
	from   string // for errors: where it comes from
	size   int64
	mtime  int64
	target string // of a symlink; else empty
	attrs  attrs
	write  func(w io.Writer, buf []byte) error // its contents

	changed   int64 // the ctime of the source file; 0 for a part of an mbox
	converted bool  // a message of an mbox or an .eml file
	generated bool  // a mail server's file for a converted mbox
}

// item makes one of a file or symlink of the source.
func (e *entry) item() (*item, error) {
	a, err := e.attrs()
	if err != nil {
		return nil, err
	}
	it := &item{rel: e.rel, from: e.src, size: e.st.Size, mtime: mtimeOf(&e.st), attrs: a, changed: e.st.Ctim.Nano()}
	if e.kind == symlinkKind {
		if it.target, err = os.Readlink(e.src); err != nil {
			return nil, fmt.Errorf("read a symlink: %w", err)
		}
	}
	it.write = func(w io.Writer, buf []byte) error {
		f, err := os.OpenFile(e.src, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		var st unix.Stat_t
		if err := unix.Fstat(int(f.Fd()), &st); err != nil {
			return at("stat", e.src, err)
		} else if st.Uid != e.sourceUID() || st.Mode&unix.S_IFMT != unix.S_IFREG {
			return fmt.Errorf("%s %w", e.src, errChanged)
		}
		if e.cold {
			uncached.DropPages(f)
		}
		n, err := io.CopyBuffer(onlyWriter{w}, onlyReader{f}, buf)
		if err == nil && n != e.st.Size {
			err = fmt.Errorf("%s (%s, now %d) %w", e.src, plural.Count(e.st.Size, "byte", "bytes"), n, errChanged)
		}
		return err
	}
	return it, nil
}

var errChanged = errors.New("changed while it was read; repeat the command when the source is idle")

// They keep io.CopyBuffer from going around the buffer.
type onlyWriter struct{ io.Writer }
type onlyReader struct{ io.Reader }

func (r *run) copyEntry(e *entry, b *buffers, kind byte) error {
	if err := r.followFlags(e); err != nil {
		return err
	}
	it, err := e.item()
	if err != nil {
		return err
	}
	return r.place(it, b, kind)
}

// place brings an item to its path if it is not there, and notes it as kind. It
// never replaces what the import did not make.
func (r *run) place(it *item, b *buffers, kind byte) error {
	if r.twins.has(it) {
		r.tally(&r.rep.Present)
		return nil
	}
	r.noteMessage(it)
	dst := r.dst(it.rel)
	rec, known := r.j.file(it.rel)
	same := known && rec.size == it.size && rec.mtime == it.mtime
	var st unix.Stat_t
	err := unix.Lstat(dst, &st)
	switch {
	case errors.Is(err, unix.ENOENT):
		if r.presentName(it) != "" {
			r.tallyItem(it, &r.rep.Present)
			return nil
		}
		if same && rec.durable {
			r.tallyItem(it, &r.rep.Gone)
			return nil
		}
	case err != nil:
		return at("lstat", dst, err)
	case same:
		r.tallyItem(it, &r.rep.Present)
		changed := st.Mode&0o7777 != it.attrs.mode || st.Uid != it.attrs.uid || st.Gid != it.attrs.gid
		if r.opt.Delete && changed && st.Size == rec.size && mtimeOf(&st) == rec.mtime {
			return it.attrs.apply(dst, it.target != "", r.refused)
		}
		return nil
	case known && st.Size == rec.size && mtimeOf(&st) == rec.mtime:
		// Ours, and the source has changed since.
	default:
		return r.adopt(it, &st, b, kind)
	}
	return r.stager.put(&stagedFile{
		path: dst, size: it.size, replace: err == nil,
		create: func(tmp string, onStore bool) error { return it.create(tmp, onStore, b, r.refused) },
		done: func(err error) error {
			if err == nil {
				r.tallyItem(it, &r.rep.Copied)
				err = r.j.add(kind, it.rel, "", it.size, it.mtime, 0)
			}
			return r.soft(at("copy", it.from, err))
		},
	})
}

// adopt takes what a killed run did not come to note, which has the same
// contents, and refuses everything else.
func (r *run) adopt(it *item, st *unix.Stat_t, b *buffers, kind byte) error {
	dst := r.dst(it.rel)
	equal, err := it.equals(dst, st, b, false)
	if err != nil {
		return err
	}
	if !equal {
		return fmt.Errorf("%s exists and is not a copy of %s: not overwritten; remove it if it is outdated, or import into an empty directory", dst, it.from)
	}
	if err := it.attrs.apply(dst, it.target != "", r.refused); err != nil {
		return err
	}
	r.tallyItem(it, &r.rep.Present)
	return r.j.add(kind, it.rel, filepath.Dir(dst), it.size, it.mtime, 0)
}

// tallyItem counts an item of the source.
func (r *run) tallyItem(it *item, n *int64) {
	if !it.generated {
		r.tally(n)
	}
}

// afresh calls create again if a killed run has left a file in its way.
func afresh(tmp string, create func() error) error {
	err := create()
	if errors.Is(err, os.ErrExist) {
		if err = os.Remove(tmp); err == nil {
			err = create()
		}
	}
	return err
}

// create implements stagedFile.create.
func (it *item) create(tmp string, onStore bool, b *buffers, refused func(string)) error {
	return at("copy", it.from, afresh(tmp, func() error {
		if it.target == "" {
			return it.writeFile(tmp, onStore, b, refused)
		} else if err := os.Symlink(it.target, tmp); err != nil {
			return err
		}
		return it.attrs.apply(tmp, true, refused)
	}))
}

func (it *item) writeFile(tmp string, onStore bool, b *buffers, refused func(string)) (err error) {
	f, err := openFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b.w.Reset(f)
	if err := it.write(b.w, b.copy); err != nil {
		return err
	}
	if err := b.w.Flush(); err != nil {
		return err
	}
	if err := it.attrs.applyFrom(tmp, false, onStore, refused); err != nil || onStore { // a store has no ACLs
		return err
	}
	return f.Sync()
}

// openFile is os.OpenFile without the five system calls that try to add the file to the runtime's poller.
func openFile(path string, flags int) (*os.File, error) {
	for {
		fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o600)
		if err == nil {
			return os.NewFile(uintptr(fd), path), nil
		} else if !errors.Is(err, unix.EINTR) {
			return nil, &os.PathError{Op: "open", Path: path, Err: err}
		}
	}
}

// equals says whether path holds what the item does. With cold, what the kernel
// keeps of it in memory is dropped first, so that the filesystem answers.
func (it *item) equals(path string, st *unix.Stat_t, b *buffers, cold bool) (bool, error) {
	if it.target != "" {
		if st.Mode&unix.S_IFMT != unix.S_IFLNK {
			return false, nil
		}
		target, err := os.Readlink(path)
		return target == it.target, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG || st.Size != it.size {
		return false, nil
	}
	f, err := openFile(path, os.O_RDONLY)
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	if cold {
		uncached.DropPages(f)
	}
	c := &comparer{r: f, buf: b.compare}
	b.w.Reset(c)
	err = it.write(b.w, b.copy)
	if err == nil {
		err = b.w.Flush()
	}
	if errors.Is(err, errUnequal) {
		return false, nil
	}
	return err == nil && c.end(), err
}

var errUnequal = errors.New("contents differ")

// comparer is a writer that wants to be given what it reads elsewhere.
type comparer struct {
	r   io.Reader
	buf []byte
}

func (c *comparer) Write(p []byte) (int, error) {
	for n := 0; n < len(p); {
		part := c.buf[:min(len(c.buf), len(p)-n)]
		if _, err := io.ReadFull(c.r, part); err == io.EOF || err == io.ErrUnexpectedEOF {
			return n, errUnequal
		} else if err != nil {
			return n, err
		}
		if !bytes.Equal(part, p[n:n+len(part)]) {
			return n, errUnequal
		}
		n += len(part)
	}
	return len(p), nil
}

// end says whether all was compared.
func (c *comparer) end() bool {
	n, err := c.r.Read(c.buf[:1])
	return n == 0 && err == io.EOF
}

// copyLink gives a file another name.
func (r *run) copyLink(e *entry, b *buffers) error {
	if r.twins.has(&item{rel: e.rel}) {
		return r.copyEntry(e, b, 'F')
	}
	if err := r.followFlags(e); err != nil {
		return err
	}
	first, dst := r.dst(e.first), r.dst(e.rel)
	rec, known := r.j.file(e.rel)
	var want, st unix.Stat_t
	if err := unix.Lstat(first, &want); errors.Is(err, unix.ENOENT) {
		return r.splitLink(e, b) // it failed, or was removed since
	} else if err != nil {
		return at("lstat", first, err)
	}
	err := unix.Lstat(dst, &st)
	ours := known && st.Size == rec.size && mtimeOf(&st) == rec.mtime
	switch {
	case errors.Is(err, unix.ENOENT):
		if known && rec.durable && rec.size == e.st.Size && rec.mtime == mtimeOf(&e.st) {
			r.tally(&r.rep.Gone)
			return nil
		}
	case err != nil:
		return at("lstat", dst, err)
	case inodeOf(&st) == inodeOf(&want):
		if r.tally(&r.rep.Present); ours && rec.kind == 'F' && rec.durable {
			return nil
		}
		return r.noteLink(e, dst)
	case ours && rec.kind == 'X' || !ours:
		return r.splitLink(e, b)
	}
	var impossible bool
	err = r.stager.put(&stagedFile{
		path: dst, replace: err == nil,
		create: func(tmp string, _ bool) error {
			err := afresh(tmp, func() error { return os.Link(first, tmp) })
			impossible = errors.Is(err, unix.EXDEV) || errors.Is(err, unix.EMLINK) || errors.Is(err, unix.EPERM) || errors.Is(err, unix.ENOTSUP)
			return err
		},
		done: func(err error) error {
			if err == nil {
				r.tally(&r.rep.Copied)
				err = r.noteLink(e, dst)
			}
			return r.soft(at("link", dst, err))
		},
	})
	if impossible && !hopeless(err) {
		return r.splitLink(e, b)
	}
	return err
}

func (r *run) noteLink(e *entry, dst string) error {
	return r.j.add('F', e.rel, filepath.Dir(dst), e.st.Size, mtimeOf(&e.st), 0)
}

// splitLink makes a copy where there can be no link.
func (r *run) splitLink(e *entry, b *buffers) error {
	r.tally(&r.rep.SplitLinks)
	r.split[e.rel] = true
	return r.copyEntry(e, b, 'X')
}
