// Package keep lets the large bodies of a store of one host lie on its own disk
// until they are in the outside pool that they belong to, so that a provider who is
// slow or away holds no delivery up.
//
// A body has one id wherever it lies. It is here first, where the OSD has it as it
// has those of its own pools; it is outside before it goes from here. So who looks
// here and then there finds it at each moment.
//
// Package ship has bodies sent right before the names that lead to them: what was
// shipped names nothing that is not outside. What no change names, or none that is
// shipped, is not sent.
package keep

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"pillarbox/objstore"
	"pillarbox/objstore/internal/upload"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/volume"
)

// Disk has bodies of outside pools on this host: package osd.
type Disk interface {
	Map() *objstore.Map
	// PutChunk stores a body, durable on return. If it fails, what was there stays.
	PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error
	// ReadKept fills p with a body's bytes from off on. NotFound: it is not here.
	ReadKept(id objstore.ChunkID, off uint32, p []byte) error
	HasChunks(ctx context.Context, ids []objstore.ChunkID) ([]bool, error)
	FetchChunk(ctx context.Context, id objstore.ChunkID) ([]byte, error)
	DropChunks(ctx context.Context, ids []objstore.ChunkID) error
	// Kept lists the bodies that are here and that files name.
	Kept(ctx context.Context) ([]objstore.ChunkID, error)
}

// Options configure a Keeper.
type Options struct {
	Disk Disk
	Open func(ctx context.Context, p *objstore.Pool) (pool.Store, error)
	// First is called before the first body is kept; nil: new ones go outside at once.
	First func() error
	// Ready, unless nil, is asked before a body goes outside at once: a copy of this host's disk, started
	// elsewhere, gives its bodies the same names.
	Ready func() error
	// Before says that a run of before may have left bodies here.
	Before bool
	// RefusedFor is how long a body that was refused is not tried again; default ten minutes.
	RefusedFor time.Duration
	Log        *slog.Logger
}

const (
	sendMax = 16 // bodies whose copies here go together
	atOnce  = 8  // on their way, and in memory
	turns   = 4  // as many as send at the same time
)

// Keeper keeps bodies. It has no goroutine of its own: package ship calls Send.
type Keeper struct {
	opt Options
	// turns are taken singly by who sends, and all by who removes: what is removed
	// outside must not arrive there afterwards.
	turns *semaphore.Weighted
	way   *semaphore.Weighted // for each body on its way

	mu      sync.Mutex
	stores  map[int]pool.Store // that are open, by pool
	marked  bool               // First was called
	refused map[objstore.ChunkID]Refused

	// Of the caller of Rest.
	listed bool
	rest   []objstore.ChunkID
}

// New makes a Keeper.
func New(opt Options) *Keeper {
	if opt.RefusedFor == 0 {
		opt.RefusedFor = refusedFor
	}
	return &Keeper{
		opt: opt, turns: semaphore.NewWeighted(turns), way: semaphore.NewWeighted(atOnce),
		stores: map[int]pool.Store{}, refused: map[objstore.ChunkID]Refused{}, listed: !opt.Before,
	}
}

func (k *Keeper) store(ctx context.Context, p *objstore.Pool) (pool.Store, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.stores[p.ID]; s != nil {
		return s, nil
	}
	s, err := k.opt.Open(ctx, p)
	if err != nil {
		return nil, fmt.Errorf("open pool %q: %w", p.Name, err)
	}
	k.stores[p.ID] = s
	return s, nil
}

// first says that bodies are kept from now on.
func (k *Keeper) first() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.marked {
		return nil
	}
	err := k.opt.First()
	k.marked = err == nil
	return err
}

// Send brings outside what is only here of the bodies that a delta names. sure is
// asked whether that counts before the copies here go. A body that is damaged here, or
// that the provider refuses, is passed over: it would hold up everything else.
func (k *Keeper) Send(ctx context.Context, d volume.Delta, sure func(context.Context) error) error {
	m := k.opt.Disk.Map()
	var ids []objstore.ChunkID
	err := d.Chunks(func(id objstore.ChunkID) {
		if !id.Resident() && m.OutsideOf(id) != nil {
			ids = append(ids, id)
		}
	})
	if err != nil {
		return err
	}
	return k.sendAll(ctx, ids, sure)
}

// Rest sends what a run of before left here though its names are outside, as a crash
// can bring back a copy that was gone, and what was refused. It is called when all that
// was logged is shipped, and sends a few at a time, so that what comes does not wait.
func (k *Keeper) Rest(ctx context.Context, sure func(context.Context) error) error {
	if !k.listed {
		ids, err := k.opt.Disk.Kept(ctx)
		if err != nil {
			return err
		}
		k.rest, k.listed = ids, true
	}
	if len(k.rest) == 0 {
		k.rest = k.due()
	}
	n := min(len(k.rest), sendMax)
	if err := k.sendAll(ctx, k.rest[:n], sure); err != nil {
		return err
	}
	k.rest = k.rest[n:]
	return nil
}

func (k *Keeper) sendAll(ctx context.Context, ids []objstore.ChunkID, sure func(context.Context) error) error {
	if len(ids) == 0 {
		return nil
	}
	here, err := k.opt.Disk.HasChunks(ctx, ids)
	if err != nil {
		return err
	}
	var left []objstore.ChunkID
	for i, id := range ids {
		switch {
		case !here[i]:
			k.forget(id)
		case !k.waits(id):
			left = append(left, id)
		}
	}
	for some := range slices.Chunk(left, sendMax) {
		if err := k.send(ctx, some, sure); err != nil {
			return err
		}
	}
	return nil
}

// send sends some bodies. Those that got there go from here, also when others did not.
func (k *Keeper) send(ctx context.Context, ids []objstore.ChunkID, sure func(context.Context) error) error {
	if err := k.turns.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("wait for bodies being removed: %w: %w", objstore.Unavailable, err)
	}
	defer k.turns.Release(1)
	var g errgroup.Group
	sent := make([]bool, len(ids))
	for i, id := range ids {
		g.Go(func() (err error) {
			sent[i], err = k.sendOne(ctx, id)
			return err
		})
	}
	failed := g.Wait()
	var there []objstore.ChunkID
	for i, id := range ids {
		if sent[i] {
			there = append(there, id)
		}
	}
	if len(there) == 0 {
		return failed
	}
	if err := sure(ctx); err != nil {
		return errors.Join(failed, err)
	}
	return errors.Join(failed, k.opt.Disk.DropChunks(ctx, there))
}

func (k *Keeper) sendOne(ctx context.Context, id objstore.ChunkID) (sent bool, err error) {
	if err := k.way.Acquire(ctx, 1); err != nil {
		return false, fmt.Errorf("send chunk %v: %w: %w", id, objstore.Unavailable, err)
	}
	defer k.way.Release(1)
	data, err := k.opt.Disk.FetchChunk(ctx, id)
	if errors.Is(err, objstore.Corrupt) {
		if !errors.Is(err, objstore.Unavailable) && k.uploaded(ctx, id) {
			return true, nil
		}
		if here, herr := k.opt.Disk.HasChunks(ctx, []objstore.ChunkID{id}); herr != nil || here[0] {
			k.opt.Log.Error("a body staged for upload is damaged", "chunk", id.String(), "err", errors.Join(err, herr))
		}
		return false, nil
	}
	if errors.Is(err, objstore.NotFound) { // another has sent it
		return false, nil
	}
	p := k.opt.Disk.Map().OutsideOf(id)
	var s pool.Store
	if err == nil {
		s, err = k.store(ctx, p)
	}
	if err != nil {
		return false, err
	}
	refused, err := upload.Put(ctx, s, pool.Name(id), data)
	switch {
	case refused:
		k.refuse(id, err)
		return false, nil
	case err != nil:
		return false, fmt.Errorf("send chunk %v to pool %q: %w", id, p.Name, err)
	}
	k.forget(id)
	return true, nil
}

// uploaded reports whether the provider has a staged chunk already, as after a crash
// between its upload and its removal from the disk.
func (k *Keeper) uploaded(ctx context.Context, id objstore.ChunkID) bool {
	s, err := k.store(ctx, k.opt.Disk.Map().OutsideOf(id))
	return err == nil && s.Get(ctx, pool.Name(id), 0, make([]byte, 1)) == nil
}

// Pool is an outside pool with what of it is still here.
func (k *Keeper) Pool(ctx context.Context, p *objstore.Pool) (pool.Store, error) {
	s, err := k.store(ctx, p)
	return kept{s, k}, err
}

type kept struct {
	pool.Store
	k *Keeper
}

// Put implements pool.Store. A pack goes outside at once: its files' bodies are here.
func (s kept) Put(ctx context.Context, name string, data []byte) error {
	id, ok := pool.ParseName(name)
	if _, _, pack := id.Pack(); s.k.opt.First == nil || !ok || pack {
		if s.k.opt.Ready != nil {
			if err := s.k.opt.Ready(); err != nil {
				return fmt.Errorf("put %s: %w", name, err)
			}
		}
		return s.Store.Put(ctx, name, data)
	}
	if err := s.k.first(); err != nil {
		return err
	}
	return s.k.opt.Disk.PutChunk(ctx, id, data)
}

// Get implements pool.Store.
func (s kept) Get(ctx context.Context, name string, off int64, p []byte) error {
	id, ok := pool.ParseName(name)
	if !ok {
		return s.Store.Get(ctx, name, off, p)
	}
	here := s.k.opt.Disk.ReadKept(id, uint32(off), p)
	if here == nil {
		return nil
	}
	err := s.Store.Get(ctx, name, off, p)
	if errors.Is(err, objstore.NotFound) && !errors.Is(here, objstore.NotFound) { // another error leaves open whether the provider has it
		return here
	}
	return err
}

// Delete implements pool.Store.
func (s kept) Delete(ctx context.Context, names []string) error {
	var ids []objstore.ChunkID
	for _, name := range names {
		if id, ok := pool.ParseName(name); ok {
			ids = append(ids, id)
		}
	}
	if err := s.k.turns.Acquire(ctx, turns); err != nil {
		return fmt.Errorf("wait for bodies being sent: %w: %w", objstore.Unavailable, err)
	}
	err := s.k.opt.Disk.DropChunks(ctx, ids)
	s.k.forget(ids...)
	s.k.turns.Release(turns)
	if err != nil {
		return err
	}
	return s.Store.Delete(ctx, names)
}
