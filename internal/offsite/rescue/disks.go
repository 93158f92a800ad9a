package rescue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// Disks are the directories of stopped OSDs or single-node stores. Logs cannot be compared across
// a fork, so Rescue reads every replica of every volume. The zero value has no directory.
type Disks struct{ all []*disk }

// Add opens the data of an OSD, which the caller has locked.
func (d *Disks) Add(ctx context.Context, id int, dir string, log *slog.Logger) error {
	added := &disk{id: id, dir: dir}
	emptyRoot, _, err := volume.Apply(&added.absent, objstore.InitVolume{Vol: objstore.RootVolume}, 0)
	if err != nil {
		return err
	}
	added.absent.Apply(emptyRoot)
	if added.osd, err = osd.Open(ctx, osd.Options{Dir: dir, ID: id, ReadOnly: true, WholeLog: true, Log: log}); err != nil {
		return fault.Opening(err)
	}
	added.Contents = osd.ContentsOf(added.osd)
	added.Errors = append(added.Errors, added.checkDevices(), added.checkSalvagedBodies())
	d.all = append(d.all, added)
	return nil
}

// Close closes the directories.
func (d *Disks) Close() (err error) {
	for _, disk := range d.all {
		err = errors.Join(err, disk.osd.Close())
	}
	return err
}

// source is a disk during a rescue. Each has its own caches, because IDs repeat across a fork.
type source struct {
	*rescuer
	disk    *disk
	cm      *objstore.Map // the last one that the disk has saved
	stack   *stack.Stack
	catalog catalog

	ownerless int // large bodies whose metadata neither the sources nor the destination have
}

type sources []*source

// Rescue copies the mail that another store lacks into it. Access has the keys and external pools of d.
func (d *Disks) Rescue(ctx context.Context, access stack.Options, to *stack.Stack, opt Options) (_ *Report, err error) {
	var all sources
	defer func() {
		for _, s := range all {
			err = errors.Join(err, s.stack.Close(), s.disk.bodies.Close())
		}
	}()
	opt.Diverged = true
	common := newRescuer(ctx, to, opt)
	for _, disk := range d.all {
		s, err := d.open(ctx, disk, access, to, common)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
		keyed := s.stack
		if !disk.has(objstore.RootVolume) {
			keyed = to
		}
		if err := checkKeyFile(ctx, keyed); err != nil {
			return nil, err
		}
	}
	for _, store := range all.byStore() {
		if err := store.checkRelated(ctx); err != nil {
			return nil, err
		}
		if groups := store.lackingGroups(); len(groups) > 0 {
			common.report.Lacking = append(common.report.Lacking, Lack{store[0].cm.FSID, groups})
		}
	}
	err = all.rescue(ctx)
	return common.finish(), err
}

func (d *Disks) open(ctx context.Context, disk *disk, access stack.Options, to *stack.Stack, r rescuer) (_ *source, err error) {
	s := &source{rescuer: &r, disk: disk, cm: disk.osd.Map()}
	if disk.bodies, err = openBodies(ctx, disk, d.all, access, to); err != nil {
		return nil, err
	}
	local := s.cm.Clone() // with this map, the client sends every request to the disk
	local.OSDs = []objstore.OSDInfo{{Weight: 1, Up: true, In: true}}
	for i := range local.Pools {
		local.Pools[i].Outside = nil
	}
	if s.stack, err = stack.Open(ctx, stack.Backend{Map: local, Session: readingSession(local), OSDs: client.Embedded(disk)}, access); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", disk.dir, err), disk.bodies.Close())
	}
	s.from, s.opt.Dir = Store{s.stack.FS, s.stack.Client}, fmt.Sprint("rescued-", s.cm.Epoch)
	// A restored backup is a single-node store, and may be given for its deleted mail.
	s.skipDeleted = len(s.cm.Mons) > 0 && !s.opt.Deleted
	s.catalog, err = readCatalog(ctx, s.from)
	s.unread(err)
	for _, err := range disk.Errors {
		s.unread(err)
	}
	return s, nil
}

// unread reports a part of the disk that may have mail. It ignores nil.
func (s *source) unread(err error) {
	if err != nil {
		s.fail(s.disk.dir, err, false)
	}
}

// byStore groups the sources by their FSID.
func (all sources) byStore() (stores []sources) {
	for _, s := range all {
		if i := slices.IndexFunc(stores, func(store sources) bool { return store[0].cm.FSID == s.cm.FSID }); i >= 0 {
			stores[i] = append(stores[i], s)
		} else {
			stores = append(stores, sources{s})
		}
	}
	return stores
}

// lackingGroups returns the placement groups that no source of one store has.
func (all sources) lackingGroups() (groups []uint32) {
	finest := slices.MaxFunc(all, func(a, b *source) int { return a.cm.Meta().PGs - b.cm.Meta().PGs }).cm.Meta()
	for pg := range uint32(finest.PGs) {
		has := func(s *source) bool { return slices.Contains(s.disk.Groups, s.cm.Meta().Ancestor(pg, s.cm.Meta().PGs)) }
		if !slices.ContainsFunc(all, has) {
			groups = append(groups, pg)
		}
	}
	return groups
}

func (all sources) rescue(ctx context.Context) error {
	for _, store := range all.byStore() { // first, so that a repaired file needs no copy
		if err := store.returnBodies(ctx); err != nil {
			return err
		}
	}
	holders := map[objstore.VolumeID]sources{}
	for _, s := range all {
		for vol := range s.disk.Volumes {
			holders[vol] = append(holders[vol], s)
		}
	}
	err := each(ctx, slices.Sorted(maps.Keys(holders)), func(ctx context.Context, vol objstore.VolumeID) error {
		all.rescueVolume(ctx, vol, holders[vol])
		return nil
	})
	if err != nil {
		return err
	}
	for _, s := range all {
		s.unread(s.holdsAboveAccounts(ctx, s.catalog.dirs))
	}
	for _, s := range all {
		if len(s.report.Failed) == 0 {
			s.unread(s.recordRescued(ctx))
		}
	}
	for _, store := range all.byStore() {
		for _, s := range store {
			s.unread(store.checkOwnerless(ctx, s))
		}
	}
	return nil
}

// rescueVolume reads all replicas of a volume. The longest log comes first, because it
// probably has the latest folder and flags of a message.
func (all sources) rescueVolume(ctx context.Context, vol objstore.VolumeID, holders sources) {
	logEnd := func(s *source) uint64 { _, index := s.disk.osd.ReplicaOf(vol); return index }
	slices.SortStableFunc(holders, func(a, b *source) int { return cmp.Compare(logEnd(b), logEnd(a)) })
	var replicas []*account
	for _, s := range holders {
		a, err := all.accountOn(ctx, s, vol)
		if a != nil {
			err = a.run(ctx, replicas...)
			replicas = append(replicas, a)
		}
		if err != nil {
			s.unread(fmt.Errorf("volume %d: %w", vol, err))
		}
	}
	for _, a := range replicas {
		a.reportFailures(replicas)
	}
}
