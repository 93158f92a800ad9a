package rescue

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// catalog has the names in a source's root volume.
type catalog struct {
	dirs     map[objstore.Ino]*node      // above the accounts
	accounts map[objstore.VolumeID]*node // without attributes; includes the root volume
	deleted  map[objstore.VolumeID]bool  // the name is in the trash
}

// readCatalog returns the readable names also after an error.
func readCatalog(ctx context.Context, s Store) (c catalog, failed error) {
	root := &node{attr: objstore.Attr{Ino: rootDir}}
	c = catalog{map[objstore.Ino]*node{rootDir: root}, map[objstore.VolumeID]*node{objstore.RootVolume: root}, map[objstore.VolumeID]bool{}}
	for n, err := range walk(ctx, s, root) {
		switch {
		case err != nil:
			failed = errors.Join(failed, err)
		case n.attr.Ino.IsVolumeRoot():
			c.accounts[n.attr.Ino.Volume()] = n
		case n.attr.IsDir():
			c.dirs[n.attr.Ino] = n
			failed = errors.Join(failed, s.readPolicy(ctx, n))
		}
	}
	trash, err := s.trash(ctx, objstore.RootVolume)
	dirs := maps.Clone(c.dirs)
	for _, e := range slices.Backward(trash) { // a directory is removed after its contents
		n := cmp.Or(dirs[e.Parent], root).child(e.Name, e.Attr)
		switch vol := e.Ino.Volume(); {
		case vol == objstore.RootVolume && n.attr.IsDir():
			dirs[e.Ino] = n
			failed = errors.Join(failed, s.readPolicy(ctx, n))
		case c.accounts[vol] == nil:
			c.accounts[vol], c.deleted[vol] = n, true
		}
	}
	return c, errors.Join(failed, err)
}

func (s Store) readPolicy(ctx context.Context, dir *node) error {
	policy, err := s.xattr(ctx, dir.attr.Ino, seal.PolicyAttr)
	dir.encrypts = policy == "1"
	return err
}

// xattr returns "" if the attribute or its inode does not exist.
func (s Store) xattr(ctx context.Context, ino objstore.Ino, name string) (string, error) {
	value, err := s.GetXattr(ctx, ino, name)
	if errors.Is(err, objstore.NoAttr) || objstore.Gone(err) {
		return "", nil
	}
	return string(value), err
}

// inode returns nil if the store has no such inode.
func (s Store) inode(ctx context.Context, ino objstore.Ino) (*objstore.Attr, error) {
	switch attr, err := s.GetAttr(ctx, ino); {
	case err == nil:
		return &attr, nil
	case objstore.Gone(err):
		return nil, nil
	default:
		return nil, err
	}
}
