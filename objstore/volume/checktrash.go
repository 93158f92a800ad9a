package volume

import (
	"fmt"

	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
)

// ProblemTrash is a trash entry without an inode, or a wrong count of an inode's entries.
const ProblemTrash = "trash"

// trashAudit is what the auditor finds in a volume's trash.
type trashAudit struct {
	refs     map[objstore.Ino]uint32
	counters trashCounters
}

// readTrash counts the trash entries of each inode. It must precede readInodes.
func (a *auditor) readTrash() error {
	a.trash.refs = map[objstore.Ino]uint32{}
	return a.each(kTrash, func(key, val []byte) error {
		e, err := decodeTrash(key, val)
		if err != nil {
			return a.problem(Problem{Kind: ProblemCorrupt, Detail: err.Error()}, drop(key))
		}
		exists := a.vol == objstore.RootVolume && e.Ino.IsVolumeRoot()
		if e.Ino.Volume() == a.vol {
			record, err := a.v.Get(appendInoKey(nil, kInode, e.Ino))
			if err != nil {
				return err
			}
			exists = record != nil
		}
		if !exists {
			return a.problem(Problem{Kind: ProblemTrash, Ino: e.Ino, Detail: "a trash entry has no inode"}, drop(key))
		}
		a.trash.refs[e.Ino]++
		a.trash.counters.entries++
		return nil
	})
}

// checkTrashRefs compares an inode's count of trash entries with those found.
func (a *auditor) checkTrashRefs(in inode) error {
	recorded, found := in.trashRefs, a.trash.refs[in.Ino]
	in.trashRefs = found
	share := in.trashShare()
	a.trash.counters.inodes += share.inodes
	a.trash.counters.bytes += share.bytes
	if recorded == found {
		return nil
	}
	return a.problem(Problem{Kind: ProblemTrash, Ino: in.Ino, Detail: fmt.Sprintf("%s counted as %d", plural.Count(found, "trash entry", "trash entries"), recorded)},
		func(f *fixer) error { return f.inode(in.Ino, func(in *inode) { in.trashRefs = found }) })
}

// checkTrashCounters compares the volume's record with the trash found.
func (a *auditor) checkTrashCounters() error {
	rec, ok, _ := loadVolume(a.v, a.vol, nil) // counters reports the errors
	found := a.trash.counters
	if a.unread {
		found.inodes, found.bytes = rec.trash.inodes, rec.trash.bytes
	}
	if !ok || rec.trash == found {
		return nil
	}
	detail := fmt.Sprintf("trash of %+v counted as %+v", found, rec.trash)
	return a.problem(Problem{Kind: ProblemCounter, Ino: objstore.VolumeRoot(a.vol), Detail: detail}, func(f *fixer) error {
		f.vol.trash, f.volDirty = found, true
		return nil
	})
}
