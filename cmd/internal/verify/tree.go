package verify

import (
	"context"
	"fmt"
	"iter"

	"pillarbox/cmd/internal/node"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
)

// span is how many bytes of a file have their extents read at once.
const span = 1 << 30

// tree walks the regular files of a store, including those in the trash.
type tree struct {
	s     *node.Store
	trash *client.TrashWalk
}

type visitFunc func(ctx context.Context, ino objstore.Ino, path string) error

func newTree(s *node.Store) tree { return tree{s, s.Client.NewTrashWalk()} }

func (t tree) walk(ctx context.Context, visit visitFunc) error {
	return t.dir(ctx, objstore.VolumeRoot(objstore.RootVolume), "/", visit)
}

func (t tree) dir(ctx context.Context, dir objstore.Ino, path string, visit visitFunc) error {
	for e, err := range objstore.Entries(ctx, t.s.Store, dir) {
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if err := t.entry(ctx, e, path, visit); err != nil {
			return err
		}
	}
	trashed, err := t.trash.Entries(ctx, dir)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	for _, e := range trashed {
		if err := t.entry(ctx, e, path, visit); err != nil && !objstore.Gone(err) { // an entry may expire at any time
			return err
		}
	}
	return nil
}

func (t tree) entry(ctx context.Context, e objstore.DirEntry, dir string, visit visitFunc) (err error) {
	switch e.Type {
	case objstore.ModeDir:
		err = t.dir(ctx, e.Ino, dir+e.Name+"/", visit)
	case objstore.ModeRegular:
		err = visit(ctx, e.Ino, dir+e.Name)
	}
	if err != nil && t.deleted(err) {
		return nil
	}
	return err
}

// deleted reports that a file was deleted during the scan of a cluster. In a
// stopped store the error ends the run, or the file's objects would count as orphans.
func (t tree) deleted(err error) bool { return t.s.Local == nil && objstore.Gone(err) }

// extents yields a file's extents, one span at a time. An error ends the sequence.
func (t tree) extents(ctx context.Context, ino objstore.Ino) iter.Seq2[[]objstore.Extent, error] {
	return func(yield func([]objstore.Extent, error) bool) {
		for off := uint64(0); ; {
			list, err := t.s.Store.Extents(ctx, ino, off, span)
			if !yield(list, err) || err != nil {
				return
			}
			a, err := t.s.Store.GetAttr(ctx, ino)
			if err != nil {
				yield(nil, err)
				return
			}
			if off += span; off >= a.Size {
				return
			}
		}
	}
}
