package erase

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"pillarbox/internal/core/copynote"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/migrate/migration"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// state is a store, now or in a backup.
type state interface {
	GetAttr(ctx context.Context, ino objstore.Ino) (objstore.Attr, error)
	GetXattr(ctx context.Context, ino objstore.Ino, name string) ([]byte, error)
	ListXattr(ctx context.Context, ino objstore.Ino) ([]string, error)
	// readers returns how many directories may be read at once.
	readers() int
}

type live struct{ *client.Client }

func (live) readers() int { return 16 }

type backedUp struct{ volume.Tree }

func (backedUp) readers() int { return 1 }

func (b backedUp) GetXattr(_ context.Context, ino objstore.Ino, name string) ([]byte, error) {
	return volume.GetXattr(b.View, ino, name)
}

func (b backedUp) ListXattr(_ context.Context, ino objstore.Ino) ([]string, error) {
	return volume.ListXattr(b.View, ino)
}

// describeBatch is how many directories one request describes.
const describeBatch = 200

// listStore asks the mount for all directories and their attributes.
func (t Target) listStore(ctx context.Context) (adminapi.Directories, error) {
	const activity = "listing the accounts"
	t.Progress(activity, 0, 0)
	all, err := adminapi.Unpack(adminapi.ListDirectories.Call(ctx, t.process(), adminapi.None{}))
	if err != nil {
		return all, err
	}
	var list []adminapi.Directory
	for batch := range slices.Chunk(all.List, describeBatch) {
		t.Progress(activity, int64(len(list)), int64(len(all.List)))
		described, err := adminapi.Unpack(adminapi.DescribeDirectories.Call(ctx, t.process(), batch))
		if err != nil {
			return all, err
		}
		list = append(list, described...)
	}
	all.List = list
	return all, nil
}

// DescribeDirectories runs in the process of a mount.
func DescribeDirectories(ctx context.Context, c *client.Client, list []adminapi.Directory) ([]adminapi.Directory, error) {
	return describe(ctx, live{c}, list)
}

// ListDirectories runs in the process of a mount.
func ListDirectories(ctx context.Context, c *client.Client) (adminapi.Directories, error) {
	all := adminapi.Directories{FSID: c.Map().FSID, HasStandby: c.Map().Site.Peer != ""}
	trashed, err := mailmerge.ListTrash(ctx, objstore.RootVolume, c.Trash)
	if err != nil {
		return all, err
	}
	names, err := ship.ListNames(ctx, c, trashed)
	if err != nil {
		return all, err
	}
	root := adminapi.Directory{ID: objstore.Identity{Ino: objstore.VolumeRoot(objstore.RootVolume)}}
	err = readAttributes(ctx, live{c}, &root)
	all.List, all.Copies = directoriesIn(names, func(ship.Name) bool { return true }), root.Copies
	return all, err
}

// directoriesIn returns the selected directories among the names of a root volume.
func directoriesIn(names []ship.Name, selects func(ship.Name) bool) (list []adminapi.Directory) {
	positions, removed := map[objstore.Ino]int{}, map[objstore.Ino]bool{}
	for _, n := range names {
		parent, isListed := positions[n.Parent]
		switch isRemoved := n.Trashed != nil || removed[n.Parent]; {
		case n.IsDir:
			if removed[n.Ino] = isRemoved; selects(n) {
				positions[n.Ino] = len(list)
				list = append(list, adminapi.Directory{ID: objstore.Identity{Ino: n.Ino}, Parent: n.Parent, Path: []byte(n.Path), Removed: isRemoved})
			}
		case n.IsRegular && isListed && isRemoved == list[parent].Removed:
			list[parent].Files++
			list[parent].Mail.Add(countFile(path.Base(path.Dir(n.Path)), path.Base(n.Path)))
		}
	}
	return list
}

// describe adds the attributes, and omits the directories that are gone.
func describe(ctx context.Context, from state, list []adminapi.Directory) ([]adminapi.Directory, error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(from.readers())
	for i := range list {
		g.Go(func() error {
			if err := readAttributes(ctx, from, &list[i]); objstore.Gone(err) {
				list[i].Path = nil
			} else if err != nil {
				return fmt.Errorf("cannot tell whose account %q is: %w", list[i].Path, err)
			}
			return nil
		})
	}
	err := g.Wait()
	return slices.DeleteFunc(list, func(d adminapi.Directory) bool { return d.Path == nil }), err
}

func readAttributes(ctx context.Context, from state, d *adminapi.Directory) error {
	a, err := from.GetAttr(ctx, d.ID.Ino)
	if d.ID.Created = a.Atime; err != nil || !a.HasXattr {
		return err
	}
	names, err := from.ListXattr(ctx, d.ID.Ino)
	if err != nil {
		return err
	}
	fields := map[string]*[]byte{mailmerge.FormerAttr: &d.Former, objstore.EarlierPathsAttr: &d.Earlier, migration.OriginAttr: &d.Origin}
	for _, name := range names {
		field := fields[name]
		if strings.HasPrefix(name, copynote.AttrPrefix) {
			field = &d.Copies
		} else if field == nil {
			continue
		}
		value, err := from.GetXattr(ctx, d.ID.Ino, name)
		if err != nil && !errors.Is(err, objstore.NoAttr) {
			return err
		}
		*field = append(*field, value...)
	}
	return nil
}

// countFile takes the names of a file and of its directory.
func countFile(dir, name string) (c ship.MailCount) {
	if maildir.IsMessage(dir, name) {
		c.Messages++
	} else if maildir.IsMdboxFile(dir, name) {
		c.MdboxFiles++
	}
	return c
}
