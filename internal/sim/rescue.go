package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/daemon"
	"pillarbox/internal/offsite/rescue"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// rescue does what 'pillarbox rescue' does, and requires that the store then has some messages.
func (a *admin) rescue(dirs []string, want ledger, how string) {
	a.mounts++
	p := a.startProcess(fmt.Sprint("client.rescue", a.mounts), stack.Options{DirSync: true})
	report, err := daemon.Rescue(a.ctx, dirs, p.opt, p.stack.Load(), rescue.Options{Progress: func(int64) {}})
	a.trace.add(faultEvent, "rescue of %v: %+v", dirs, report)
	a.must("rescue", errors.Join(err, p.close()))
	found, _ := a.readMail() // unreadable messages count as missing
	a.wantMail(want, found, fmt.Sprintf("%s; rescue has delivered %d, and %d failed", how, len(report.Delivered), len(report.Failed)))
}

// rescueDisks follows the manual for removed OSDs that reappear. It then has the admin empty
// them, so they must not keep the last copy of any of the files.
func (a *admin) rescueDisks(returned []*osdNode, survivor *osdNode, files map[digest]storedFile) {
	want := a.mailOn(returned, files)
	if found, _ := a.readMail(); len(want.without(found)) > 0 { // unreadable messages count as missing
		a.trace.count("admin: returned disks with a last copy")
	}
	var dirs []string
	for _, n := range returned {
		dirs = append(dirs, n.conf)
	}
	// Other layouts cannot store and read every body while an OSD is down.
	if redundant := a.cfg.Coding.K == 0 && !a.cfg.TwoServers; redundant && a.cfg.Admin.WithSurvivor {
		dirs = append(dirs, survivor.conf)
		survivor.shutDown()
		defer time.Sleep(15 * time.Second) // it catches up
		defer survivor.start()
	}
	a.rescue(dirs, want, "with the returned disks")
	a.trace.count("admin: rescues from returned disks")
}

// storedFile is where a delivery has put a message.
type storedFile struct {
	ino    objstore.Ino
	pooled []objstore.ChunkID
}

func (p *process) locate(e entry) (storedFile, error) {
	attr, err := p.lookup(e.dir, e.name)
	if err != nil {
		return storedFile{}, err
	}
	pooled, err := p.pooledChunks(attr.Ino)
	return storedFile{attr.Ino, pooled}, err
}

func (p *process) pooledChunks(ino objstore.Ino) (ids []objstore.ChunkID, _ error) {
	extents, err := p.stack.Load().Client.Extents(p.ctx, ino, 0, objstore.MaxFileSize)
	for _, e := range extents {
		if e.Kind == objstore.Pooled {
			ids = append(ids, e.Chunk)
		}
	}
	return ids, err
}

// mailOn returns the messages whose bodies are on some stopped OSDs, and whose metadata is
// there or in the store. It does not use package rescue, because it decides what that must find.
func (a *admin) mailOn(nodes []*osdNode, files map[digest]storedFile) ledger {
	named, copies := map[objstore.Ino]bool{}, map[objstore.ChunkID]int{}
	for _, n := range nodes {
		o, err := osd.Open(a.ctx, osd.Options{Dir: n.data, ID: n.id, ReadOnly: true, WholeLog: true, Log: n.log})
		a.must("read the disk of "+n.name, err)
		for _, f := range files {
			has, err := hasName(o, f.ino)
			a.must("read the metadata of "+n.name, err)
			named[f.ino] = named[f.ino] || has
			for _, id := range f.pooled {
				if _, err := o.FetchChunk(a.ctx, id); err == nil {
					copies[id]++
				}
			}
		}
		a.must("close the disk of "+n.name, o.Close())
	}
	p, mail := a.mount(a.simulation), ledger{}
	lacks := func(id objstore.ChunkID) bool {
		code := a.first.PoolOf(id).Coding
		return copies[id] == 0 || code != nil && copies[id] < code.K
	}
	for d, f := range files {
		current, err := p.pooledChunks(f.ino)
		inStore := err == nil && len(current) > 0 && slices.Equal(current, f.pooled)
		if (named[f.ino] || inStore) && !slices.ContainsFunc(f.pooled, lacks) {
			mail[d] = a.mail[d]
		}
	}
	a.must("stop "+p.name, p.close())
	return mail
}

// hasName reports whether an OSD has a replica with a file in a directory or in the trash.
func hasName(o *osd.OSD, ino objstore.Ino) (has bool, _ error) {
	pg, index := o.ReplicaOf(ino.Volume())
	if index == 0 {
		return false, nil
	}
	err := o.View(pg, func(v volume.View) error {
		attr, err := volume.GetAttr(v, ino)
		if err != nil {
			return err
		}
		trash, err := volume.Trash(v, ino.Volume(), objstore.TrashID{}, objstore.MaxTrashBatch)
		has = attr.Nlink > 0 || slices.ContainsFunc(trash, func(e objstore.TrashEntry) bool { return e.Ino == ino })
		return err
	})
	if objstore.Gone(err) {
		return false, nil
	}
	return has, err
}
