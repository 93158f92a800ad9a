package pack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/core/mutable"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

const (
	page     = 1000 // bodies that are listed at a time
	emptying = 4    // packs that are in memory while their bodies are packed anew
)

// errInside says that a volume's bodies do not go to an outside pool.
var errInside = errors.New("bodies of this volume stay inside")

// filling is a pack being made of a volume's bodies.
type filling struct {
	Builder
	p    *Packer
	must bool // it is stored however little there is: it makes room for a pack to go

	mutable *mutable.Search
}

// volume empties the packs of a volume that are low, and packs its small bodies.
func (p *Packer) volume(ctx context.Context, vol objstore.VolumeID, low []objstore.ChunkID) error {
	f := &filling{p: p, mutable: mutable.NewSearch(vol)}
	f.Builder = Builder{Target: externalOnly{p.opt.Store, p.opt.Outside}, Volume: vol, Stored: f.stored}
	switch _, err := f.Target.NewChunk(ctx, objstore.PackIno(vol), objstore.PackIndex(1, 1)); {
	case errors.Is(err, errInside) || errors.Is(err, objstore.NoKey) || objstore.Gone(err):
		return nil
	case err != nil:
		return err
	}
	var errs []error
	for some := range slices.Chunk(low, emptying) {
		errs = append(errs, f.empty(ctx, some))
	}
	errs = append(errs, f.small(ctx))
	if err := errors.Join(errs...); errors.Is(err, objstore.Unavailable) || ctx.Err() != nil {
		return err
	}
	if len(f.files) >= p.opt.Least || f.must {
		errs = append(errs, f.Flush(ctx))
	}
	return errors.Join(errs...)
}

// externalOnly refuses new chunks in pools that are not external.
type externalOnly struct {
	objstore.Store
	outside func(objstore.ChunkID) bool
}

func (s externalOnly) NewChunk(ctx context.Context, ino objstore.Ino, index uint32) (objstore.ChunkID, error) {
	id, err := s.Store.NewChunk(ctx, ino, index)
	if err == nil && !s.outside(id) {
		err = errInside
	}
	return id, err
}

// empty takes in what files still name of some packs. One that cannot be read
// is left as it is.
func (f *filling) empty(ctx context.Context, packs []objstore.ChunkID) error {
	whole := map[objstore.ChunkID][]byte{}
	var errs []error
	for _, id := range packs {
		_, size, _ := id.Pack()
		b := make([]byte, size)
		if err := f.p.opt.Store.ReadChunk(ctx, id, 0, b); err == nil {
			whole[id] = b
		} else {
			errs = append(errs, fmt.Errorf("pack anew: %w", err))
		}
	}
	wanted := func(id objstore.ChunkID) bool { return whole[id] != nil }
	err := f.p.src.Namers(ctx, f.Volume, wanted, func(file volume.FileExtents) error {
		for _, e := range file.Extents {
			b := whole[e.Chunk]
			if uint64(e.ChunkOff)+uint64(e.Len) > uint64(len(b)) {
				return fmt.Errorf("inode %v names %d bytes at %d of chunk %v: %w", file.Ino, e.Len, e.ChunkOff, e.Chunk, objstore.Corrupt)
			}
			if err := f.Add(ctx, file.Ino, e, b[e.ChunkOff:][:e.Len]); err != nil {
				return err
			}
			f.must = true
		}
		return nil
	})
	return errors.Join(append(errs, err)...)
}

// small takes in small bodies of files that nobody has written for long. Those that
// cannot be read stay where they are; the error is the first one's.
func (f *filling) small(ctx context.Context) error {
	var first error
	for after := objstore.Ino(0); ; {
		ids, err := f.p.src.SmallBodiesOf(ctx, f.Volume, after, page)
		if err != nil {
			return err
		}
		for _, id := range ids {
			if id.Ino == after {
				continue // another body of the same file
			}
			after = id.Ino
			err := f.file(ctx, id.Ino)
			if errors.Is(err, objstore.Unavailable) || errors.Is(err, objstore.NoSpace) || ctx.Err() != nil {
				return err
			}
			if err != nil && !objstore.Gone(err) && first == nil {
				first = err
			}
		}
		if len(ids) < page {
			return first
		}
	}
}

// file takes in a file's small bodies.
func (f *filling) file(ctx context.Context, ino objstore.Ino) error {
	a, err := f.p.opt.Store.GetAttr(ctx, ino)
	if err != nil || time.Since(time.Unix(0, a.Mtime)) < f.p.opt.After {
		return err
	}
	if stays, err := f.isMutable(ctx, ino); stays || err != nil {
		return err
	}
	list, err := f.p.opt.Store.Extents(ctx, ino, 0, objstore.PackSpan)
	if err != nil {
		return err
	}
	for _, e := range list {
		if e.Kind != objstore.Resident || !e.Chunk.Sealed() || e.Off >= objstore.PackSpan {
			continue
		}
		b := make([]byte, e.Len)
		if err := f.p.opt.Store.ReadChunk(ctx, e.Chunk, e.ChunkOff, b); err != nil {
			return err
		}
		if err := f.Add(ctx, ino, e, b); err != nil {
			return err
		}
	}
	return nil
}

// isMutable reads the volume's directories on its first call.
func (f *filling) isMutable(ctx context.Context, ino objstore.Ino) (_ bool, err error) {
	for err == nil && !f.mutable.Done() {
		err = f.mutable.Step(func(dir objstore.Ino, after uint64, limit int) ([]objstore.DirEntry, error) {
			return f.p.opt.Store.ReadDir(ctx, dir, after, limit, false)
		})
	}
	return f.mutable.Found(ino), err
}

// stored counts a pack.
func (f *filling) stored(files, bytes int) {
	f.must = false
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	f.p.stats.Packs++
	f.p.stats.Files += int64(files)
	f.p.stats.Bytes += int64(bytes)
}
