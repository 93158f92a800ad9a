package cachefs

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
)

// LMTP copies a message from its first recipient to each further one. The FS keeps such a source
// in memory for a moment, with the compressed form of its chunks, so that it reads and compresses
// the message once. Each copy still gets chunks of its own.

// sourceIdle is how long a source waits for its next copy. It stays for bufferTime at most.
const sourceIdle = time.Second

// copySources share BodyMax with the open files.
type copySources struct {
	mu   sync.Mutex // a leaf; guards each source's memos
	list []*copySource
}

type copySource struct {
	attr   objstore.Attr
	data   []byte // never changed
	loaded time.Time
	expiry *time.Timer
	memos  map[[2]uint64]*blocklist.Memo // by offset and length
}

// CopySource returns the contents of a file with these attributes, which the caller must not change.
// It returns nil if they do not fit into memory, or if the file has changed.
func (fs *FS) CopySource(ctx context.Context, a objstore.Attr) ([]byte, error) {
	if data := fs.sources.find(a); data != nil {
		return data, nil
	}
	limit := fs.opt.BodyMax / 4 * 3
	if a.Size > uint64(limit) {
		return nil, nil
	}
	cost := 2 * int64(a.Size) // with the compressed form
	if fs.bodies.Add(cost) > limit {
		fs.bodies.Add(-cost)
		return nil, nil
	}
	data, err := readWhole(ctx, fs, a)
	if data == nil {
		fs.bodies.Add(-cost)
		return nil, err
	}
	fs.sources.add(&copySource{attr: a, data: data}, func() { fs.bodies.Add(-cost) })
	return data, nil
}

// readWhole returns nil if the file has another size.
func readWhole(ctx context.Context, fs *FS, a objstore.Attr) ([]byte, error) {
	h, err := fs.Open(ctx, a.Ino)
	if err != nil {
		return nil, err
	}
	defer h.Release()
	data := make([]byte, a.Size+1)
	n, err := h.Read(ctx, data, 0)
	if err != nil || uint64(n) != a.Size {
		return nil, err
	}
	return data[:n], nil
}

func (c *copySources) add(s *copySource, freed func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.loaded, s.memos = time.Now(), map[[2]uint64]*blocklist.Memo{}
	s.expiry = time.AfterFunc(sourceIdle, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.list = slices.DeleteFunc(c.list, func(other *copySource) bool { return other == s })
		freed()
	})
	c.list = append(c.list, s)
}

func (c *copySources) find(a objstore.Attr) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.list {
		if s.attr != a {
			continue
		}
		if time.Since(s.loaded) < bufferTime-sourceIdle && s.expiry.Stop() {
			s.expiry.Reset(sourceIdle)
		}
		return s.data
	}
	return nil
}

// withMemo returns the context for storing a chunk. It has a memo if a source has the same bytes at that offset.
func (c *copySources) withMemo(ctx context.Context, off uint64, data []byte) context.Context {
	c.mu.Lock()
	list := slices.Clone(c.list)
	c.mu.Unlock()
	for _, s := range list {
		if off < uint64(len(s.data)) && bytes.HasPrefix(s.data[off:], data) {
			return blocklist.WithMemo(ctx, c.memo(s, [2]uint64{off, uint64(len(data))}))
		}
	}
	return ctx
}

func (c *copySources) memo(s *copySource, part [2]uint64) *blocklist.Memo {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.memos[part] == nil {
		s.memos[part] = new(blocklist.Memo)
	}
	return s.memos[part]
}
