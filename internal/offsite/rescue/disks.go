package rescue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// Disks reads the directories of stopped OSDs as one store, without a quorum. Each volume
// comes from the replica with the longest log. The zero value has no directory.
type Disks struct {
	osds map[int]*osd.OSD
	Map  *objstore.Map // the newest that they have saved
}

// Add opens the data of an OSD, which the caller has locked.
func (d *Disks) Add(ctx context.Context, id int, dir string, log *slog.Logger) error {
	o, err := osd.Open(ctx, osd.Options{Dir: dir, ID: id, ReadOnly: true, WholeLog: true, Log: log})
	if err != nil {
		return fault.Opening(err)
	}
	switch m := o.Map(); {
	case d.Map == nil:
		d.Map, d.osds = m, map[int]*osd.OSD{}
	case m.FSID != d.Map.FSID || d.osds[id] != nil:
		return errors.Join(fault.Usage.Errorf("%s belongs to another store, or is a second copy of an OSD; rescue it separately", dir), o.Close())
	case m.Epoch > d.Map.Epoch:
		d.Map = m
	}
	d.osds[id] = o
	return nil
}

// Close closes the directories.
func (d *Disks) Close() (err error) {
	for _, o := range d.osds {
		err = errors.Join(err, o.Close())
	}
	return err
}

// Rescue copies the mail that another store lacks into it. Access has the keys and external pools of d.
func (d *Disks) Rescue(ctx context.Context, access stack.Options, to *stack.Stack, opt Options) (_ *Report, err error) {
	cm := d.Map.Clone()
	for i := range cm.OSDs {
		cm.OSDs[i].Up = true
	}
	from, err := stack.Open(ctx, stack.Backend{Map: cm, Session: 1, OSDs: d}, access)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	opt.Diverged, opt.Dir = true, fmt.Sprint("rescued-", cm.Epoch)
	return Run(ctx, from, to, opt)
}

// OSD implements client.Router.
func (d *Disks) OSD(id int) (client.OSD, error) { return disk{d, id}, nil }

func (d *Disks) replica(vol objstore.VolumeID) (best *osd.OSD, group uint32, _ error) {
	var longest uint64
	for _, o := range d.osds {
		if pg, index := o.ReplicaOf(vol); index > longest {
			best, group, longest = o, pg, index
		}
	}
	if best == nil {
		return nil, 0, fmt.Errorf("these directories lack placement group %d; give those of more OSDs", d.Map.Group(vol))
	}
	return best, group, nil
}

// disk stands for an OSD of the map. It serves whatever any of the directories has.
type disk struct {
	all *Disks
	id  int
}

func read[T any](d disk, vol objstore.VolumeID, fn func(volume.View) (T, error)) (result T, _ error) {
	o, pg, err := d.all.replica(vol)
	if err == nil {
		err = o.View(pg, func(v volume.View) (err error) { result, err = fn(v); return err })
	}
	return result, err
}

func (d disk) Lookup(_ context.Context, _ uint32, dir objstore.Ino, name string) (objstore.DirEntry, error) {
	return read(d, dir.Volume(), func(v volume.View) (objstore.DirEntry, error) { return volume.Lookup(v, dir, name) })
}

func (d disk) GetAttr(_ context.Context, _ uint32, ino objstore.Ino) (objstore.Attr, error) {
	return read(d, ino.Volume(), func(v volume.View) (objstore.Attr, error) { return volume.GetAttr(v, ino) })
}

func (d disk) ReadDir(_ context.Context, _ uint32, dir objstore.Ino, after uint64, limit int, attrs bool) ([]objstore.DirEntry, uint64, error) {
	list, err := read(d, dir.Volume(), func(v volume.View) ([]objstore.DirEntry, error) { return volume.ReadDir(v, dir, after, limit, attrs) })
	return list, 0, err
}

func (d disk) Readlink(_ context.Context, _ uint32, ino objstore.Ino) (string, error) {
	return read(d, ino.Volume(), func(v volume.View) (string, error) { return volume.Readlink(v, ino) })
}

func (d disk) GetXattr(_ context.Context, _ uint32, ino objstore.Ino, name string) ([]byte, error) {
	return read(d, ino.Volume(), func(v volume.View) ([]byte, error) { return volume.GetXattr(v, ino, name) })
}

func (d disk) ListXattr(_ context.Context, _ uint32, ino objstore.Ino) ([]string, error) {
	return read(d, ino.Volume(), func(v volume.View) ([]string, error) { return volume.ListXattr(v, ino) })
}

func (d disk) Extents(_ context.Context, _ uint32, ino objstore.Ino, off, n uint64) ([]objstore.Extent, error) {
	return read(d, ino.Volume(), func(v volume.View) ([]objstore.Extent, error) { return volume.Extents(v, ino, off, n) })
}

func (d disk) Trash(_ context.Context, _ uint32, vol objstore.VolumeID, after objstore.TrashID, limit int) ([]objstore.TrashEntry, error) {
	return read(d, vol, func(v volume.View) ([]objstore.TrashEntry, error) { return volume.Trash(v, vol, after, limit) })
}

func (d disk) ReadChunk(ctx context.Context, pg uint32, id objstore.ChunkID, off uint32, p []byte) error {
	if id.Resident() {
		o, group, err := d.all.replica(id.Ino.Volume())
		if err != nil {
			return err
		}
		return o.ReadChunk(ctx, group, id, off, p)
	}
	pool := d.all.Map.PoolOf(id)
	for holder, o := range d.all.osds {
		if (holder == d.id || pool != nil && pool.Coding == nil) && o.ReadChunk(ctx, pg, id, off, p) == nil {
			return nil
		}
	}
	return fmt.Errorf("these directories have no good copy of chunk %v: %w", id, objstore.Corrupt)
}

// A read-only store has no work for a client, and accepts none.

func (disk) Pending(context.Context, uint32) ([]objstore.VolumeID, error)   { return nil, nil }
func (disk) Freed(context.Context, uint32, int) ([]objstore.ChunkID, error) { return nil, nil }
func (disk) Sync(context.Context, uint32) error                             { return nil }
func (disk) Space(context.Context) (objstore.Disk, error)                   { return objstore.Disk{}, nil }

func (disk) Orphans(context.Context, uint32, objstore.VolumeID, int) ([]objstore.Ino, error) {
	return nil, nil
}

func (disk) PutChunk(context.Context, objstore.ChunkID, []byte) error {
	return objstore.ErrReadOnlySite
}

func (disk) Apply(context.Context, uint32, objstore.Request, objstore.Change, objstore.Promise) (objstore.Result, error) {
	return objstore.Result{}, objstore.ErrReadOnlySite
}
