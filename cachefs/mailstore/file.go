package mailstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"sync"

	"pillarbox/cachefs"
	"pillarbox/objstore"
)

// File is a file or directory that is open for reading. It is safe for concurrent
// use. An open file stays readable after it is renamed, replaced or removed.
//
// Reads are not buffered. Use io.Copy, large reads or a bufio.Reader for large files.
type File struct {
	store  *Store
	ctx    context.Context
	name   string
	attr   objstore.Attr   // at the time of Open
	handle *cachefs.Handle // nil for a directory

	posMu  sync.Mutex // before mu
	offset int64
	cookie uint64

	mu     sync.RWMutex // Close holds it exclusively
	closed bool
}

var (
	_ fs.ReadDirFile = (*File)(nil)
	_ io.ReaderAt    = (*File)(nil)
	_ io.Seeker      = (*File)(nil)
	_ io.WriterTo    = (*File)(nil)
)

// Open opens a regular file or a directory. ctx also bounds all calls on the File.
func (s *Store) Open(ctx context.Context, name string) (*File, error) {
	f := &File{store: s, ctx: ctx, name: name}
	if err := s.use(ctx, f.open); err != nil {
		return nil, pathError("open", name, err)
	}
	return f, nil
}

func (f *File) open() error {
	for range attempts(f.ctx) {
		at, err := f.store.resolve(f.ctx, f.name)
		if err != nil {
			return err
		}
		if f.attr = *at.attr(); f.attr.IsDir() {
			return nil
		}
		if fileType(&f.attr) != objstore.ModeRegular {
			return invalid("not a regular file or directory")
		}
		// Stale means that the file was replaced after the lookup.
		if f.handle, err = f.store.files.Open(f.ctx, f.attr.Ino); !errors.Is(err, objstore.Stale) {
			return err
		}
	}
	return errContended
}

// Get returns the contents of a file. To stream them, use [Store.Open].
func (s *Store) Get(ctx context.Context, name string) ([]byte, error) {
	for range attempts(ctx) {
		f, err := s.Open(ctx, name)
		if err != nil {
			return nil, err
		}
		var data bytes.Buffer
		_, err = f.WriteTo(&data)
		_ = f.Close() // fails only if called twice
		if err == nil {
			return data.Bytes(), nil
		}
		if !errors.Is(err, errPurged) {
			return nil, err
		}
	}
	return nil, pathError("read", name, withContext(ctx, errContended))
}

// errPurged reports an open file that was deleted before other clients knew that it
// was open, or while the lease had expired.
var errPurged = temporary(errors.New("the file was replaced or removed; open it again"))

// use runs fn unless the File or its Store is closed.
func (f *File) use(op string, fn func() error) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.closed {
		return &fs.PathError{Op: op, Path: f.name, Err: fs.ErrClosed}
	}
	return pathError(op, f.name, f.store.use(f.ctx, fn))
}

// Close closes the file, also after its context has ended or its Store was closed.
func (f *File) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return &fs.PathError{Op: "close", Path: f.name, Err: fs.ErrClosed}
	}
	f.closed = true
	if f.handle != nil {
		f.store.release(f.handle)
	}
	return nil
}

// Stat returns the file's current attributes.
func (f *File) Stat() (fs.FileInfo, error) {
	info := &fileInfo{name: path.Base(f.name)}
	err := f.use("stat", func() (err error) {
		info.attr, err = f.store.files.GetAttr(f.ctx, f.attr.Ino)
		return err
	})
	if err != nil {
		return nil, err
	}
	return info, nil
}

// ReadAt implements [io.ReaderAt].
func (f *File) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.use("read", func() (err error) {
		switch {
		case f.handle == nil:
			return objstore.IsDir
		case off < 0:
			return invalid("the offset is negative")
		case len(p) == 0:
			return nil
		}
		if n, err = f.handle.Read(f.ctx, p, uint64(off)); errors.Is(err, objstore.Stale) {
			return errPurged
		}
		return dataError(err)
	})
	if err == nil && n < len(p) {
		err = io.EOF
	}
	return n, err
}

// Read implements [io.Reader].
func (f *File) Read(p []byte) (int, error) {
	f.posMu.Lock()
	defer f.posMu.Unlock()
	n, err := f.ReadAt(p, f.offset)
	f.offset += int64(n)
	if n > 0 && err == io.EOF {
		err = nil
	}
	return n, err
}

// WriteTo implements [io.WriterTo]. It copies the rest of the file in large blocks.
func (f *File) WriteTo(w io.Writer) (int64, error) {
	buf := make([]byte, min(max(f.attr.Size, 4<<10), blockSize))
	// The wrappers hide this method and w's ReadFrom, which would ignore buf.
	return io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{f}, buf)
}

// Seek implements [io.Seeker] for regular files.
func (f *File) Seek(offset int64, whence int) (int64, error) {
	f.posMu.Lock()
	defer f.posMu.Unlock()
	err := f.use("seek", func() error {
		if f.handle == nil {
			return objstore.IsDir
		}
		switch whence {
		case io.SeekStart:
		case io.SeekCurrent:
			offset += f.offset
		case io.SeekEnd:
			a, err := f.store.files.GetAttr(f.ctx, f.attr.Ino)
			if err != nil {
				return err
			}
			offset += int64(a.Size)
		default:
			return invalid("unknown whence")
		}
		if offset < 0 {
			return invalid("the offset is negative or too large")
		}
		f.offset = offset
		return nil
	})
	return f.offset, err
}
