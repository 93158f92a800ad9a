// Package client is an objstore.Store over a cluster map and the OSDs that serve it.
//
// A Client routes: it finds each volume's placement group and its leader (router.go, requests.go),
// and serves reads from its cache or from that leader. It also carries out the creation and
// removal of accounts, which span two volumes (volumes.go).
//
// The rest of its state is in five components under internal. None imports another. Each declares
// the interfaces that it needs, and the listed file connects it to the Client:
//
//	Package      Owns                                        Connected in
//	session      notification streams, leases, group splits  session.go
//	metacache    cached metadata                             client.go
//	lockmgr      file locks                                  locks.go
//	writebehind  changes acknowledged before commit          writebehind.go
//	chunkio      chunk IDs, reads and writes of data pools   chunks.go
//
// In a single-node store, whose map has one OSD without an address, each request is a direct
// call of that OSD, without copies, retries or request numbers.
//
// Any goroutine may call a Client.
package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/retained"
	"pillarbox/internal/core/simsync"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/chunkio"
	"pillarbox/objstore/client/internal/lockmgr"
	"pillarbox/objstore/client/internal/metacache"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/client/internal/session"
	"pillarbox/objstore/client/internal/writebehind"
	"pillarbox/objstore/internal/nameerr"
	"pillarbox/objstore/quota"
)

// OSD is what a client asks of an object storage daemon, by placement group. In
// the embedded store it is the daemon itself.
type OSD interface {
	Lookup(ctx context.Context, pg uint32, dir objstore.Ino, name string) (objstore.DirEntry, error)
	GetAttr(ctx context.Context, pg uint32, ino objstore.Ino) (objstore.Attr, error)
	// ReadDir also tells the index of the last change that the list knows of, in the order of the group's
	// changes; 0: there is none such.
	ReadDir(ctx context.Context, pg uint32, dir objstore.Ino, after uint64, max int, attrs bool) (list []objstore.DirEntry, index uint64, err error)
	Readlink(ctx context.Context, pg uint32, ino objstore.Ino) (string, error)
	GetXattr(ctx context.Context, pg uint32, ino objstore.Ino, name string) ([]byte, error)
	ListXattr(ctx context.Context, pg uint32, ino objstore.Ino) ([]string, error)
	Extents(ctx context.Context, pg uint32, ino objstore.Ino, off, n uint64) ([]objstore.Extent, error)
	Pending(ctx context.Context, pg uint32) ([]objstore.VolumeID, error)
	Orphans(ctx context.Context, pg uint32, vol objstore.VolumeID, max int) ([]objstore.Ino, error)
	Apply(ctx context.Context, pg uint32, r objstore.Request, c objstore.Change, p objstore.Promise) (objstore.Result, error)
	Sync(ctx context.Context, pg uint32) error
	ReadChunk(ctx context.Context, pg uint32, id objstore.ChunkID, off uint32, p []byte) error
	PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error
	// PutBlocks is PutChunk for the list of a compressed chunk. After an error it may still read the list.
	PutBlocks(ctx context.Context, id objstore.ChunkID, list []byte) error
	ReadDirRange(ctx context.Context, pg uint32, r objstore.DirRange) (objstore.DirPage, error)
	Trash(ctx context.Context, pg uint32, vol objstore.VolumeID, after objstore.TrashID, limit int) ([]objstore.TrashEntry, error)
	ColdFiles(ctx context.Context, pg uint32, q objstore.ColdQuery) (objstore.ColdPage, error)
	PlainVolumes(ctx context.Context, pg uint32, q objstore.PlainQuery) ([]objstore.PlainVolume, error)
	PlainFiles(ctx context.Context, pg uint32, q objstore.PlainQuery) (objstore.PlainPage, error)
	Relocate(ctx context.Context, pg uint32, r objstore.Request, c objstore.Relocation) (objstore.Result, error)
	quota.Reader
	prefetch.Source
	Freed(ctx context.Context, pg uint32, max int) ([]objstore.ChunkID, error)
	Space(ctx context.Context) (objstore.Disk, error)
}

// Client is a Store.
type Client struct {
	opt     Options
	osds    Router
	session objstore.Session

	coverage atomic.Pointer[shipCoverage]

	mapMu   sync.Mutex // held while the map is replaced; before peersMu
	now     atomic.Pointer[epoch]
	leaders sync.Map // meta placement group (uint32) -> OSD that last was its leader (int)

	elections routing.Elections
	peersMu   sync.Mutex // before a peer's
	peers     map[int]*peer
	awaited   atomic.Uint64 // see Stats.Waits

	reclaimed chan struct{} // closed by Reclaim; nil in a new session

	leases   *session.Manager
	queue    *writebehind.Queue
	cache    *metacache.Cache
	locks    *lockmgr.Manager
	chunks   *chunkio.Store
	chunkIDs *chunkio.Allocator
	space    space

	accounts simsync.RWMutex // held shared while an account is made or removed, alone to settle what was left

	mu     sync.Mutex                     // a leaf
	doomed map[objstore.VolumeID]struct{} // without a name, dropped when the last open file is purged

	life    context.Context // ends when Close begins
	end     context.CancelCauseFunc
	writing context.Context // of chunks on their way; ends later
	endPuts context.CancelCauseFunc

	runMu  sync.Mutex // a leaf
	closed bool
	run    sync.WaitGroup
}

var _ objstore.Store = (*Client)(nil)

// New makes a client with the given session id. A store that has no root volume
// yet gets one, and what a crash left of accounts in the making or in removal
// is cleared up. Close ends the client.
func New(ctx context.Context, m *objstore.Map, session uint64, osds Router, opt Options) (*Client, error) {
	opt.setDefaults()
	c := &Client{
		opt: opt, osds: osds, session: objstore.Session{ID: session}, doomed: make(map[objstore.VolumeID]struct{}),
		peers: make(map[int]*peer),
	}
	c.cache = metacache.New(opt.Cache)
	c.life, c.end = context.WithCancelCause(context.WithoutCancel(ctx))
	c.writing, c.endPuts = context.WithCancelCause(context.WithoutCancel(ctx))
	c.queue = newQueue(c, m.Meta())
	c.locks = newLockManager(c)
	c.leases = newSession(c, m.Meta())
	c.chunks = newChunkStore(c)
	c.SetMap(m)
	if opt.Resume != nil {
		c.restore(opt.Resume)
		return c, nil
	}
	c.chunkIDs = newChunkAllocator(c, chunkio.RandomCounter())
	if opt.Follow != nil {
		opt.Follow(c)
	}
	// Doing it again changes nothing.
	_, err := c.apply(ctx, objstore.InitVolume{
		Vol: objstore.RootVolume, Parent: objstore.VolumeRoot(objstore.RootVolume), Mode: objstore.ModeDir | 0o755,
	}, objstore.Committed)
	if err != nil && !errors.Is(err, objstore.ErrReadOnlySite) {
		return nil, errors.Join(fmt.Errorf("make the root volume: %w", err), c.Close())
	}
	if c.opt.Outside != nil {
		c.start(c.emptyOutside)
	}
	if err := c.settlePending(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("settle unfinished accounts: %w", err), c.Close())
	}
	return c, nil
}

// start runs fn in a goroutine that Close waits for. False: the client is closed.
func (c *Client) start(fn func()) bool {
	c.runMu.Lock()
	defer c.runMu.Unlock()
	if c.closed {
		return false
	}
	c.run.Go(fn)
	return true
}

// Close commits what is not committed yet, gives chunks that are on their way to slow
// replicas a moment more and ends the client. Calls must have returned.
func (c *Client) Close() error { return c.close(false) }

func (c *Client) close(keepSession bool) error {
	err := c.queue.CommitAll()
	c.runMu.Lock()
	c.closed = true
	c.runMu.Unlock()
	c.end(routing.ErrClosed)
	if keepSession {
		c.leases.Disconnect()
	} else {
		c.leases.End()
	}
	grace := time.AfterFunc(c.opt.Slow, func() { c.endPuts(routing.ErrClosed) })
	defer grace.Stop()
	c.run.Wait()
	c.endPuts(routing.ErrClosed)
	return err
}

func (c *Client) group(v objstore.VolumeID) uint32 { return c.leases.Group(v) }

func (c *Client) pg(ino objstore.Ino) uint32 { return c.group(ino.Volume()) }

// Map is the cluster map that the client goes by, not to be changed.
func (c *Client) Map() *objstore.Map { return c.now.Load().Map }

// Forget drops what is known of names, attributes and extents in the volumes that in says.
func (c *Client) Forget(in func(objstore.VolumeID) bool) { c.cache.InvalidateFunc(in) }

// Local says whether the bytes of a chunk are on this host: those of the embedded
// store are that lie in no pool outside.
func (c *Client) Local(id objstore.ChunkID) bool {
	e := c.now.Load()
	return e.only != nil && e.OutsideOf(id) == nil
}

// Session implements objstore.Store.
func (c *Client) Session() objstore.Session { return c.session }

// question begins one that the leader of a volume is to answer, who has to know first what was changed here.
func (c *Client) question(ctx context.Context, ino objstore.Ino) (q metacache.Ticket, err error) {
	if objstore.Peeks(ctx) { // the zero ticket is never cached
		return q, c.queue.Flush(ctx, ino.Volume())
	}
	q = c.cache.BeginRead(ino.Volume()) // before: of what is changed here from now on the leader may not know when it answers
	return q, c.queue.Flush(ctx, ino.Volume())
}

func (c *Client) lookup(ctx context.Context, dir objstore.Ino, name string) (objstore.DirEntry, error) {
	if objstore.Peeks(ctx) {
		return c.lookupThere(ctx, dir, name)
	}
	e, absent, ok := c.cache.Lookup(dir, name)
	if !ok && c.cache.StartPrefetch(dir) {
		if err := c.prefetch(ctx, dir); err != nil {
			return objstore.DirEntry{}, err
		}
		e, absent, ok = c.cache.Lookup(dir, name)
	}
	if !ok && c.Loan(dir.Volume()) != 0 && c.cache.ListingDue(dir) {
		if err := refillListing(ctx, c, dir); err != nil {
			return objstore.DirEntry{}, err
		}
		e, absent, ok = c.cache.Lookup(dir, name)
	}
	if ok {
		if absent {
			return e, nameerr.Wrap("%q in directory %v", name, dir, objstore.NotFound)
		}
		return e, nil
	}
	if absent, err := c.lacks(ctx, dir, name); err != nil {
		return objstore.DirEntry{}, err
	} else if absent {
		return objstore.DirEntry{}, nameerr.Wrap("%q in directory %v", name, dir, objstore.NotFound)
	}
	return c.lookupThere(ctx, dir, name)
}

// lookupThere asks the leader for a name.
func (c *Client) lookupThere(ctx context.Context, dir objstore.Ino, name string) (objstore.DirEntry, error) {
	q, found, err := c.askEntries(ctx, dir, func(ctx context.Context, osd OSD, pg uint32) ([]objstore.DirEntry, error) {
		e, err := osd.Lookup(ctx, pg, dir, name)
		return []objstore.DirEntry{e}, err
	})
	var e objstore.DirEntry
	if err == nil {
		e = found[0]
	}
	if absent := errors.Is(err, objstore.NotFound); err == nil || absent {
		c.cache.StoreLookup(q, c.leases.Stream(c.pg(dir)), dir, name, e, absent)
	}
	return e, err
}

// Lookup implements objstore.Store.
func (c *Client) Lookup(ctx context.Context, dir objstore.Ino, name string) (objstore.Attr, error) {
	if len(name) > objstore.MaxName { // the cache would answer NotFound
		return objstore.Attr{}, fmt.Errorf("look up a name of %d bytes: %w", len(name), objstore.NameTooLong)
	}
	unlisted := dir.Volume() == objstore.RootVolume && !objstore.Peeks(ctx) && !c.cache.HasName(dir, name)
	e, err := c.lookup(ctx, dir, name)
	if err == nil && unlisted && c.cache.StartPrefetch(e.Ino) { // the account's bundle has its attributes
		err = c.prefetch(ctx, e.Ino)
	}
	if err != nil {
		return objstore.Attr{}, err
	}
	if e.Attr != nil {
		return *e.Attr, nil
	}
	a, err := c.GetAttr(ctx, e.Ino)
	if objstore.Gone(err) && e.Ino.IsVolumeRoot() && lostAccount(ctx, c, dir, name) == e.Ino {
		return a, fmt.Errorf("only the name is left of account %q: %w", name, objstore.NotFound) // so mkdir can replace it
	}
	if err == nil && a.Parent != dir && e.Ino.IsVolumeRoot() {
		return c.reparent(ctx, dir, name, a), nil
	}
	return a, err
}

// GetAttr implements objstore.Store.
func (c *Client) GetAttr(ctx context.Context, ino objstore.Ino) (objstore.Attr, error) {
	if !objstore.Peeks(ctx) { // a cache hit would count as a use of the volume
		if ino.IsVolumeRoot() && c.leases.Released(ino.Volume()) && c.cache.StartPrefetch(ino) {
			if err := c.prefetch(ctx, ino); err != nil { // the host has worked there before
				return objstore.Attr{}, err
			}
		}
		if a, ok := c.cache.Attr(ino); ok {
			return a, nil
		}
	}
	q, err := c.question(ctx, ino)
	if err != nil {
		return objstore.Attr{}, err
	}
	a, err := askVolume(ctx, c, ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) (objstore.Attr, error) { return osd.GetAttr(ctx, pg, ino) })
	if err == nil {
		c.cache.StoreAttr(q, c.leases.Stream(c.pg(ino)), a)
	}
	return a, err
}

// ReadDir implements objstore.Store.
func (c *Client) ReadDir(ctx context.Context, dir objstore.Ino, after uint64, max int, attrs bool) ([]objstore.DirEntry, error) {
	if !objstore.Peeks(ctx) {
		if list, ok := c.cache.ReadDir(dir, after, max, attrs); ok {
			return list, nil
		}
	}
	list, err := c.readDirThere(ctx, dir, after, c.cache.PageSize(c.leases.Stream(c.pg(dir)), dir, max), attrs)
	return list[:min(max, len(list))], err
}

// readDirThere asks the leader for n entries of a directory, and caches them.
func (c *Client) readDirThere(ctx context.Context, dir objstore.Ino, after uint64, n int, attrs bool) ([]objstore.DirEntry, error) {
	q, list, err := c.askEntries(ctx, dir, func(ctx context.Context, osd OSD, pg uint32) ([]objstore.DirEntry, error) {
		list, _, err := osd.ReadDir(retained.With(ctx, c.cache.Retained()), pg, dir, after, n, attrs)
		return list, err
	})
	if err == nil {
		c.cache.StoreListing(q, c.leases.Stream(c.pg(dir)), dir, metacache.Listing{After: after, Entries: list, Last: len(list) < n})
	}
	return list, err
}

// Readlink implements objstore.Store.
func (c *Client) Readlink(ctx context.Context, ino objstore.Ino) (string, error) {
	_, err := c.question(ctx, ino)
	if err != nil {
		return "", err
	}
	return askVolume(ctx, c, ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) (string, error) { return osd.Readlink(ctx, pg, ino) })
}

// GetXattr implements objstore.Store.
func (c *Client) GetXattr(ctx context.Context, ino objstore.Ino, name string) ([]byte, error) {
	if a, ok := c.cache.Attr(ino); ok && !a.HasXattr {
		return nil, nameerr.Wrap("attribute %q of inode %v", name, ino, objstore.NoAttr)
	}
	if key := c.cache.WrappedKey(ino, name); key != nil {
		return key, nil
	}
	if record := c.cache.BucketRecord(ino, name); record != nil {
		return record, nil
	}
	q, err := c.question(ctx, ino)
	if err != nil {
		return nil, err
	}
	value, err := askVolume(ctx, c, ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) ([]byte, error) { return osd.GetXattr(ctx, pg, ino, name) })
	if err == nil {
		c.cache.StoreXattr(q, c.leases.Stream(c.pg(ino)), ino, name, value)
	}
	return value, err
}

// ListXattr implements objstore.Store.
func (c *Client) ListXattr(ctx context.Context, ino objstore.Ino) ([]string, error) {
	if a, ok := c.cache.Attr(ino); ok && !a.HasXattr {
		return nil, nil
	}
	_, err := c.question(ctx, ino)
	if err != nil {
		return nil, err
	}
	return askVolume(ctx, c, ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) ([]string, error) { return osd.ListXattr(ctx, pg, ino) })
}

// Apply implements objstore.Store. What concerns an account's top directory
// takes several steps, in an order that a crash can only leave undone, never
// half-done (volumes.go).
func (c *Client) Apply(ctx context.Context, ch objstore.Change, p objstore.Promise) (objstore.Result, error) {
	if ch.Volume() == objstore.RootVolume {
		switch ch := ch.(type) {
		case objstore.Create:
			if ch.Mode&objstore.ModeType == objstore.ModeDir {
				return c.mkdirInRoot(ctx, ch, p)
			}
		case objstore.Remove:
			if ch.Dir {
				return c.rmdirInRoot(ctx, ch, p)
			}
		case objstore.Rename:
			res, err := c.renameInRoot(ctx, ch, p)
			if err == nil {
				c.moved(ctx, ch, res)
			}
			return res, err
		case objstore.Link, objstore.SetAttr, objstore.Write, objstore.Share, objstore.MoveChunk, objstore.Pack,
			objstore.SetXattr, objstore.RemoveXattr, objstore.Purge, objstore.ReserveVolume, objstore.InitVolume,
			objstore.AttachVolume, objstore.SealVolume, objstore.DropVolume, objstore.PendVolume, objstore.Reparent,
			objstore.FreeChunks, objstore.EmptyTrash, objstore.Preserve, objstore.EncryptBodies, objstore.PutFile, objstore.RemoveFile:
			// These take one step, as in any other volume.
		}
	}
	if w, ok := ch.(objstore.Write); ok {
		ch = chunkio.SaltBodies(w)
	}
	if put, ok := ch.(objstore.PutFile); ok {
		put.Body = chunkio.SaltBodies(put.Write()).Extents
		ch = put
	}
	res, err := c.apply(ctx, ch, p)
	if create, ok := ch.(objstore.Create); ok && create.Parent.IsVolumeRoot() && errors.Is(err, objstore.NotFound) {
		return c.createInSealed(ctx, create, p)
	}
	if purge, ok := ch.(objstore.Purge); ok && err == nil {
		err = c.dropIfDoomed(ctx, purge.Vol)
	}
	return res, err
}
