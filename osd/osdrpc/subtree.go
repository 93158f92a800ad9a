package osdrpc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
	"pillarbox/objstore/quota"
	"pillarbox/osd/coherence"
	"pillarbox/osd/replica"
)

// subtree is an OSD as a client sees it whose certificate is bound to a directory
// (pki.ClientOf). Accounts below that, or the one that it is, are the client's to read and
// to change. Of what lies outside of accounts it may list and stat directories: those
// below, and those that lead there, as if nothing else were in them. It makes no accounts
// and removes none.
//
// It implements clientBackend one by one, so that a new method needs a decision here.
type subtree struct {
	s   *Server
	dir objstore.Ino
}

var _ clientBackend = (*subtree)(nil)

// of is the OSD as the caller may see it.
func (o *osdService) of(ctx context.Context) clientBackend {
	role, _, err := caller(ctx)
	if err == nil && (role == roleOSD || role == roleClient || role == roleAdmin) {
		return o.s.backend
	}
	return &subtree{o.s, pki.Role(role).Dir()} // of 0: it sees nothing
}

// place is where something lies, seen from the directory that a client is bound to.
type place int

const (
	elsewhere place = iota
	onTheWay        // a directory above
	within          // the directory itself, or below
)

// What is known of places is believed for placeTime: so long an account that was moved away
// stays open to a client. That something is elsewhere is not kept, for it may come.
const (
	placeTime = 2 * time.Second
	maxPlaces = 1 << 16
	maxClimb  = 1 << 10 // directories above one another
)

type placeKey struct{ bound, dir objstore.Ino }

type knownPlace struct {
	place
	until time.Time
}

// places remembers what subtrees found. The mutex is a leaf.
type places struct {
	mu sync.Mutex
	m  map[placeKey]knownPlace
}

func (p *places) get(k placeKey) place {
	p.mu.Lock()
	defer p.mu.Unlock()
	if known := p.m[k]; time.Now().Before(known.until) {
		return known.place
	}
	return elsewhere
}

func (p *places) put(k placeKey, found place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.m == nil || len(p.m) >= maxPlaces {
		p.m = make(map[placeKey]knownPlace)
	}
	p.m[k] = knownPlace{found, time.Now().Add(placeTime)}
}

// place finds out where an inode lies: in an account, where that does. Files outside of
// accounts do not say, and are elsewhere. Stale: it was removed, or the client's directory was.
func (t *subtree) place(ctx context.Context, ino objstore.Ino) (place, error) {
	top := ino
	if v := ino.Volume(); v != objstore.RootVolume {
		top = objstore.VolumeRoot(v)
	}
	k := placeKey{t.dir, top}
	if p := t.s.places.get(k); p != elsewhere {
		return p, nil
	}
	p, err := t.find(ctx, top)
	if err == nil && p != elsewhere {
		t.s.places.put(k, p)
	}
	return p, err
}

func (t *subtree) find(ctx context.Context, top objstore.Ino) (place, error) {
	below, err := t.below(ctx, top, t.dir)
	if below {
		return within, nil
	}
	if err != nil || top.Volume() != objstore.RootVolume {
		return elsewhere, err
	}
	above, err := t.below(ctx, t.dir, top)
	if above {
		return onTheWay, nil
	}
	if err != nil {
		err = fmt.Errorf("the directory that the client is bound to: %w", err)
	}
	return elsewhere, err
}

// below says whether dir is another directory or below it.
func (t *subtree) below(ctx context.Context, dir, other objstore.Ino) (bool, error) {
	for range maxClimb {
		if dir == other {
			return true, nil
		}
		up, err := t.s.backend.Above(ctx, dir)
		if err != nil || up == dir || up == 0 {
			return false, err
		}
		dir = up
	}
	return false, nil
}

// sees is place for what may be gone: then it is elsewhere.
func (t *subtree) sees(ctx context.Context, ino objstore.Ino) (place, error) {
	p, err := t.place(ctx, ino)
	if errors.Is(err, objstore.Stale) {
		return elsewhere, nil
	}
	return p, err
}

func (t *subtree) refused(what string, of any) error {
	return fmt.Errorf("%s %v: the client is bound to directory %v: %w", what, of, t.dir, objstore.NotPermitted)
}

// visible is place, but refuses an inode that is elsewhere.
func (t *subtree) visible(ctx context.Context, what string, ino objstore.Ino) (place, error) {
	p, err := t.place(ctx, ino)
	if err == nil && p == elsewhere {
		err = t.refused(what, ino)
	}
	return p, err
}

// inside refuses what is not within the client's directory.
func (t *subtree) inside(ctx context.Context, what string, ino objstore.Ino) error {
	p, err := t.place(ctx, ino)
	if err == nil && p != within {
		err = t.refused(what, ino)
	}
	return err
}

// account refuses volumes that are none of the client's accounts.
func (t *subtree) account(ctx context.Context, what string, vol objstore.VolumeID) error {
	if vol == objstore.RootVolume {
		return t.refused(what, "what is in no account")
	}
	return t.inside(ctx, what, objstore.VolumeRoot(vol))
}

func (t *subtree) Lookup(ctx context.Context, pg uint32, dir objstore.Ino, name string) (e objstore.DirEntry, err error) {
	p, err := t.visible(ctx, "look into", dir)
	if err != nil {
		return e, err
	}
	e, err = t.s.backend.Lookup(ctx, pg, dir, name)
	if err != nil || p == within {
		return e, err
	}
	if p, err = t.sees(ctx, e.Ino); err == nil && p == elsewhere {
		err = fmt.Errorf("%q in directory %v: %w", name, dir, objstore.NotFound)
	}
	if err != nil {
		return objstore.DirEntry{}, err
	}
	return e, nil
}

func (t *subtree) GetAttr(ctx context.Context, pg uint32, ino objstore.Ino) (objstore.Attr, error) {
	if _, err := t.visible(ctx, "stat", ino); err != nil {
		return objstore.Attr{}, err
	}
	return t.s.backend.GetAttr(ctx, pg, ino)
}

func (t *subtree) ReadDir(ctx context.Context, pg uint32, dir objstore.Ino, after uint64, max int, attrs bool) ([]objstore.DirEntry, uint64, error) {
	p, err := t.visible(ctx, "list", dir)
	if err != nil {
		return nil, 0, err
	}
	if p == within || max < 1 {
		return t.s.backend.ReadDir(ctx, pg, dir, after, max, attrs)
	}
	for { // one of the names leads on
		list, _, err := t.s.backend.ReadDir(ctx, pg, dir, after, maxEntries, attrs)
		if err != nil {
			return nil, 0, err
		}
		for _, e := range list {
			after = e.Cookie
			if e.Type != objstore.ModeDir {
				continue
			}
			if p, err := t.sees(ctx, e.Ino); err != nil || p != elsewhere {
				return []objstore.DirEntry{e}, 0, err
			}
		}
		if len(list) < maxEntries {
			return nil, 0, nil
		}
	}
}

func (t *subtree) Readlink(ctx context.Context, pg uint32, ino objstore.Ino) (string, error) {
	if err := t.inside(ctx, "read the link", ino); err != nil {
		return "", err
	}
	return t.s.backend.Readlink(ctx, pg, ino)
}

// GetXattr has nothing to tell of the directories above.
func (t *subtree) GetXattr(ctx context.Context, pg uint32, ino objstore.Ino, name string) ([]byte, error) {
	p, err := t.visible(ctx, "read an attribute of", ino)
	switch {
	case err != nil:
		return nil, err
	case p == onTheWay:
		return nil, fmt.Errorf("attribute %q of inode %v: %w", name, ino, objstore.NoAttr)
	}
	return t.s.backend.GetXattr(ctx, pg, ino, name)
}

func (t *subtree) ListXattr(ctx context.Context, pg uint32, ino objstore.Ino) ([]string, error) {
	if p, err := t.visible(ctx, "list the attributes of", ino); err != nil || p == onTheWay {
		return nil, err
	}
	return t.s.backend.ListXattr(ctx, pg, ino)
}

func (t *subtree) Extents(ctx context.Context, pg uint32, ino objstore.Ino, off, n uint64) ([]objstore.Extent, error) {
	if err := t.inside(ctx, "read", ino); err != nil {
		return nil, err
	}
	return t.s.backend.Extents(ctx, pg, ino, off, n)
}

// Pending lists nothing: accounts that a crash left unfinished are for others to settle.
func (t *subtree) Pending(context.Context, uint32) ([]objstore.VolumeID, error) { return nil, nil }

// Freed lists nothing: what was freed in outside pools is for others to remove.
func (t *subtree) Freed(context.Context, uint32, int) ([]objstore.ChunkID, error) { return nil, nil }

func (t *subtree) Orphans(ctx context.Context, pg uint32, vol objstore.VolumeID, max int) ([]objstore.Ino, error) {
	if err := t.account(ctx, "list orphans of", vol); err != nil {
		return nil, err
	}
	return t.s.backend.Orphans(ctx, pg, vol, max)
}

func (t *subtree) Apply(ctx context.Context, pg uint32, r objstore.Request, c objstore.Change, p objstore.Promise) (objstore.Result, error) {
	if c, ok := c.(objstore.InitVolume); ok && c.Vol == objstore.RootVolume {
		a, err := t.GetAttr(ctx, pg, objstore.VolumeRoot(c.Vol)) // every client begins with it; the volume is there
		return objstore.Result{Attr: a}, err
	}
	// Whose request it is says which one it repeats, so it must be of the caller's session.
	if lease, ok := objstore.LeaseOf(ctx); !ok || lease.Session != r.Session {
		return objstore.Result{}, t.refused("change something for session", r.Session)
	}
	if err := t.mayChange(ctx, c); err != nil {
		return objstore.Result{}, err
	}
	return t.s.backend.Apply(ctx, pg, r, c, p)
}

// mayChange refuses what is not done to files in one of the client's accounts.
func (t *subtree) mayChange(ctx context.Context, c objstore.Change) error {
	if dir := quota.ChangedBy(c); dir != 0 {
		return t.refused("change the quota of", dir)
	}
	switch c.(type) {
	case objstore.Create, objstore.Link, objstore.Remove, objstore.Rename, objstore.SetAttr, objstore.Write, objstore.Share,
		objstore.MoveChunk, objstore.Pack, objstore.SetXattr, objstore.RemoveXattr, objstore.Purge, objstore.Preserve,
		objstore.PutFile, objstore.RemoveFile:
		return t.account(ctx, "change", c.Volume())
	}
	return t.refused("change", "accounts themselves")
}

// ApplyMade is as Apply.
func (t *subtree) ApplyMade(ctx context.Context, pg uint32, r objstore.Request, list []objstore.Made, p objstore.Promise, told func([]objstore.Outcome)) error {
	for _, m := range list {
		if err := t.mayChange(ctx, m.Change); err != nil {
			return err
		}
	}
	return t.s.backend.ApplyMade(ctx, pg, r, list, p, told)
}

// Changes is for who ships the whole store.
func (t *subtree) Changes(_ context.Context, pg uint32, _ replica.Entry) (replica.Changed, error) {
	return replica.Changed{}, t.refused("follow placement group", pg)
}

// Sync tells nothing but that all is committed, as any change does.
func (t *subtree) Sync(ctx context.Context, pg uint32) error { return t.s.backend.Sync(ctx, pg) }

func (t *subtree) ReadChunk(ctx context.Context, pg uint32, id objstore.ChunkID, off uint32, p []byte) error {
	if err := t.account(ctx, "read a chunk of", id.Ino.Volume()); err != nil {
		return err
	}
	return t.s.backend.ReadChunk(ctx, pg, id, off, p)
}

func (t *subtree) PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error {
	if err := t.account(ctx, "store a chunk of", id.Ino.Volume()); err != nil {
		return err
	}
	return t.s.backend.PutChunk(ctx, id, data)
}

// Space tells how full the disk is, which everybody may know.
func (t *subtree) Space(ctx context.Context) (objstore.Disk, error) { return t.s.backend.Space(ctx) }

// holdChecks is how many volumes are looked for at a time.
const holdChecks = 64

// ownVolumes reports for each volume whether the client may use it.
func (t *subtree) ownVolumes(ctx context.Context, vols []objstore.VolumeID) (map[objstore.VolumeID]bool, error) {
	var mu sync.Mutex
	mine := map[objstore.VolumeID]bool{objstore.RootVolume: true}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(holdChecks)
	for _, v := range vols {
		if v == objstore.RootVolume {
			continue
		}
		g.Go(func() error {
			p, err := t.sees(gctx, objstore.VolumeRoot(v))
			mu.Lock()
			defer mu.Unlock()
			mine[v] = p == within
			return err
		})
	}
	return mine, g.Wait()
}

// Hold passes over what the client does not see any more.
func (t *subtree) Hold(ctx context.Context, pg uint32, vols []objstore.VolumeID, held []locks.Held) (bool, error) {
	mine, err := t.ownVolumes(ctx, vols)
	if err != nil {
		return false, err
	}
	seen := slices.DeleteFunc(slices.Clone(vols), func(v objstore.VolumeID) bool { return !mine[v] })
	var kept []locks.Held
	for _, h := range held {
		p, err := t.sees(ctx, h.Ino)
		if err != nil {
			return false, err
		}
		if p == within {
			kept = append(kept, h)
		}
	}
	return t.s.backend.Hold(ctx, pg, seen, kept)
}

func (t *subtree) Forget(ctx context.Context, pg uint32, vols []objstore.VolumeID) error {
	return t.s.backend.Forget(ctx, pg, vols)
}

func (t *subtree) Lock(ctx context.Context, pg uint32, r locks.Request) (locks.Answer, error) {
	if err := t.inside(ctx, "lock", r.Ino); err != nil {
		return locks.Answer{}, err
	}
	return t.s.backend.Lock(ctx, pg, r)
}

// Waits tells of numbers of sessions and owners only, which cycles are found by.
func (t *subtree) Waits(ctx context.Context) ([]locks.Waiting, error) { return t.s.backend.Waits(ctx) }

// Subscribe begins a stream, whose pushes are to go through shown.
func (t *subtree) Subscribe(session uint64) (*coherence.Subscription, error) {
	return t.s.backend.Subscribe(session)
}
