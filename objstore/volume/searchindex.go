package volume

import (
	"fmt"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// A write carries no file name, so the leader marks the inodes of search indexes, and sums their
// blocks in the account's record. Both use fields that older programs preserve and ignore,
// because an older backup job or standby may read the records.

// deviceSearchIndex is the stored device number of a marked regular file. Attr never shows it.
const deviceSearchIndex = 64

// indexShare returns what the inode adds to volRecord.indexBlocks.
func (in *inode) indexShare() uint32 {
	if !in.searchIndex || in.gone || in.trashShare().inodes > 0 {
		return 0
	}
	return uint32(in.Blocks)
}

// countSearchIndexes applies the changes of the transaction's inodes to the sum.
func (t *tx) countSearchIndexes() {
	for _, in := range t.inodes {
		if now := in.indexShare(); now != in.countedIndex {
			t.vol.indexBlocks += now - in.countedIndex
			t.volDirty = true
		}
	}
}

// canBeSearchIndex leaves out the root volume, which has no sum.
func (in *inode) canBeSearchIndex() bool {
	return in.Mode&objstore.ModeType == objstore.ModeRegular && in.Ino.Volume() != objstore.RootVolume
}

// markSearchIndex sets or clears the mark of a file that gets a name.
func (t *tx) markSearchIndex(in *inode, name string) {
	is := t.policy.SearchIndexes && in.canBeSearchIndex() && in.Nlink == 1 && in.Rdev == 0 && maildir.IsSearchIndex(name)
	if is != in.searchIndex {
		in.searchIndex, in.dirty = is, true
	}
}

// markXapianTables marks the tables of a database that an older release has stored, at its next commit.
func (t *tx) markXapianTables(c objstore.Rename) error {
	if !t.policy.SearchIndexes || c.NewName != maildir.XapianVersionFile {
		return nil
	}
	for _, name := range maildir.XapianTables {
		e, ok, err := t.entry(c.NewParent, name)
		if err != nil {
			return err
		}
		if !ok || e.isDir() {
			continue
		}
		in, err := t.child(e.ino)
		if err != nil {
			return err
		}
		t.markSearchIndex(in, name)
	}
	return nil
}

// isSearchIndexDir reports whether a subdirectory of parent is a Xapian database or contains them.
func (t *tx) isSearchIndexDir(parent *inode, name string) (bool, error) {
	if t.id == objstore.RootVolume {
		return false, nil
	}
	for _, top := range maildir.SearchIndexDirs {
		if inside, err := t.hasPath(parent, top); err != nil || inside {
			return inside, err
		}
	}
	return slices.Contains(maildir.SearchIndexDirs, name), nil
}

// IsSearchIndex reports whether a file counts as a search index. A missing file does not.
func IsSearchIndex(v View, ino objstore.Ino) (bool, error) {
	key := appendInoKey(nil, kInode, ino)
	val, err := v.Get(key)
	if err != nil || val == nil {
		return false, err
	}
	var in inode
	err = decodeInode(&in, ino, key, val)
	return in.searchIndex, err
}

// checkIndexBlocks compares the volume's record with the search indexes found.
func (a *auditor) checkIndexBlocks() error {
	rec, ok, _ := loadVolume(a.v, a.vol, nil) // counters reports the errors
	if !ok || a.unread || rec.indexBlocks == a.indexBlocks {
		return nil
	}
	detail := fmt.Sprintf("search indexes of %d blocks counted as %d", a.indexBlocks, rec.indexBlocks)
	return a.problem(Problem{Kind: ProblemCounter, Ino: objstore.VolumeRoot(a.vol), Detail: detail}, func(f *fixer) error {
		f.vol.indexBlocks, f.volDirty = a.indexBlocks, true
		return nil
	})
}
