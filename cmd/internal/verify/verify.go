// Package verify checks that an external pool holds every body and all shipped
// data of a store, and finds orphaned objects. It also finds files with overwritten bodies.
package verify

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pillarbox/cmd/internal/node"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
)

// minOrphanAge spares the new objects of another store that wrongly uses the same prefix.
const minOrphanAge = 7 * 24 * time.Hour

// Options configure Run.
type Options struct {
	Pool    string
	KeyFile string
	Remove  bool // delete old orphaned objects; only in a stopped store
	Damaged func(path string, offset uint64, err error)
}

// Report is the result of Run.
type Report struct {
	Chunks, Bad, Orphans int
	Bytes                uint64

	Compared    bool  // the shipped data was compared with the store
	ShippedKeys int   // in the shipped data
	ShippedErr  error // why the shipped data is unreadable or differs
}

type verifier struct {
	Report
	tree
	opt        Options
	pool       *objstore.Pool
	referenced map[string]bool // object names
	shipped    *ship.Found     // set with Compared
}

// Run reads every body that the store has in an external pool.
func Run(ctx context.Context, s *node.Store, opt Options) (*Report, error) {
	v := &verifier{tree: newTree(s), opt: opt, pool: s.Client.Map().PoolNamed(opt.Pool), referenced: map[string]bool{}}
	if v.pool == nil || v.pool.Outside == nil {
		return nil, fault.Usage.Errorf("there is no external pool %q", opt.Pool)
	}
	if err := v.walk(ctx, v.file); err != nil {
		return nil, err
	}
	open := s.OpenPool
	if s.Local != nil {
		open = s.Local.OpenPool
	}
	store, err := open(ctx, v.pool)
	if err != nil {
		return nil, err
	}
	if err := s.Client.EmptyOutside(ctx); err != nil {
		return nil, err
	}
	v.ShippedErr = v.compareShipped(ctx, store)
	if s.Local != nil {
		if err := s.Local.Shipping.RetainedChunks(ctx, open, opt.KeyFile, func(id objstore.ChunkID) { v.referenced[pool.Name(id)] = true }); err != nil {
			return nil, fmt.Errorf("find the bodies of the retained history: %w", err)
		}
	}
	return &v.Report, v.orphans(ctx, store)
}

// moved reports that an extent was rewritten during the scan of a cluster.
func (v *verifier) moved(ctx context.Context, ino objstore.Ino, e objstore.Extent) bool {
	if v.s.Local != nil {
		return false
	}
	now, err := v.s.Store.Extents(ctx, ino, e.Off, uint64(e.Len))
	return err == nil && !slices.ContainsFunc(now, func(n objstore.Extent) bool { return n.Chunk == e.Chunk })
}

func (v *verifier) file(ctx context.Context, ino objstore.Ino, path string) error {
	for extents, err := range v.extents(ctx, ino) {
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		for _, e := range extents {
			if e.Kind != objstore.Pooled || e.Chunk.Pool() != v.pool.ID {
				continue
			}
			v.referenced[pool.Name(e.Chunk)] = true
			v.Chunks++
			v.Bytes += uint64(e.Len)
			if err := v.s.Store.ReadChunk(ctx, e.Chunk, e.ChunkOff, make([]byte, e.Len)); err != nil {
				if v.deleted(err) || v.moved(ctx, ino, e) {
					return nil
				}
				v.Bad++
				v.opt.Damaged(path, e.Off, err)
			}
		}
	}
	return nil
}

// orphans counts the objects that nothing references, and deletes old ones on request.
func (v *verifier) orphans(ctx context.Context, store pool.Store) error {
	var old []string
	err := pool.Each(ctx, store, func(o pool.Object) error {
		_, body := pool.ParseName(o.Name)
		if ours := body || v.Compared && ship.Is(o.Name) && !v.shipped.Unfinished(o.Name); ours && !v.referenced[o.Name] {
			v.Orphans++
			if time.Since(o.Modified) > minOrphanAge {
				old = append(old, o.Name)
			}
		}
		return nil
	})
	if err == nil && v.opt.Remove {
		err = store.Delete(ctx, old)
	}
	return err
}
