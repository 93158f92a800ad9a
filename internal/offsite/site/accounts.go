package site

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"pillarbox/internal/siteapi"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

const lostAndFound = "lost+found"

var rootDir = objstore.VolumeRoot(objstore.RootVolume)

// repairAccounts makes the root volume agree with the other volumes. Each lane stopped at its
// own time, and the creation or removal of an account spans two.
func (c *Cluster) repairAccounts(ctx context.Context, since uint64) ([]string, error) {
	cm := c.Map()
	if cm.Site.Since != since {
		return nil, errRoleChanged
	}
	all, err := c.survey(ctx)
	if err != nil {
		return nil, err
	}
	w, _, err := c.claim(ctx, cm, laneOf(cm, 0))
	if err != nil {
		return nil, err
	}
	r := rootRepair{}
	if r.root, err = c.Root(ctx); err != nil {
		return nil, err
	}
	if err := r.run(all.Volumes); err != nil {
		return nil, err
	}
	w.add(r.writes...)
	return r.notes, w.flush(ctx, siteapi.Stage, siteapi.Commit, all.Positions[0]) // for wentBack
}

type rootRepair struct {
	root   *volume.MapView
	writes volume.Delta
	notes  []string
}

func (r *rootRepair) apply(c objstore.Change) (objstore.Ino, error) {
	d, res, err := volume.Apply(r.root, c, time.Now().UnixNano())
	r.root.Apply(d)
	r.writes = append(r.writes, d...)
	return res.Attr.Ino, err
}

func (r *rootRepair) run(volumes []siteapi.Volume) error {
	unnamed := map[objstore.VolumeID]bool{}
	for _, v := range volumes {
		unnamed[v.ID] = !v.Removed && v.ID != objstore.RootVolume
	}
	if err := r.checkNames(rootDir, "/", unnamed); err != nil {
		return err
	}
	for _, v := range slices.DeleteFunc(slices.Clone(volumes), func(v siteapi.Volume) bool { return !unnamed[v.ID] }) {
		_, err := r.apply(objstore.PendVolume{Vol: v.ID}) // the next mount drops it, unless it gets a name
		if err == nil && !v.Empty {
			err = r.adopt(v.ID)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkNames removes the names of volumes that are missing or removed, and clears unnamed for the others.
func (r *rootRepair) checkNames(dir objstore.Ino, name string, unnamed map[objstore.VolumeID]bool) error {
	for e, err := range objstore.Entries(context.Background(), volume.Tree{View: r.root}, dir) {
		switch vol := e.Ino.Volume(); {
		case err != nil:
		case vol == objstore.RootVolume && e.Type == objstore.ModeDir:
			err = r.checkNames(e.Ino, path.Join(name, e.Name), unnamed)
		case vol == objstore.RootVolume || unnamed[vol]:
			unnamed[vol] = false
		default:
			r.notes = append(r.notes, fmt.Sprintf("removed the name %s: the account was being created or removed", path.Join(name, e.Name)))
			if _, err = r.apply(objstore.PendVolume{Vol: vol}); err == nil {
				_, err = r.apply(objstore.Remove{Parent: dir, Name: e.Name, Dir: true, Sealed: e.Ino})
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *rootRepair) adopt(vol objstore.VolumeID) error {
	dir, err := volume.Lookup(r.root, rootDir, lostAndFound)
	if errors.Is(err, objstore.NotFound) {
		dir.Ino, err = r.apply(objstore.Create{Parent: rootDir, Name: lostAndFound, Mode: objstore.ModeDir | 0o700})
	}
	if err != nil {
		return err
	}
	name := fmt.Sprint("volume-", vol)
	r.notes = append(r.notes, fmt.Sprintf("an account without a name is now /%s/%s", lostAndFound, name))
	_, err = r.apply(objstore.AttachVolume{Vol: vol, Parent: dir.Ino, Name: name})
	return err
}
