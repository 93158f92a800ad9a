package volume

import "pillarbox/objstore"

// TrashPolicy decides whether removed names go to the trash. With the zero value none
// does. A policy affects neither a change's result nor the volume's next number, so
// Foresee needs none. A hold can refuse a change, so held accounts are not delegated.
type TrashPolicy struct {
	Rules objstore.TrashRules
	Now   int64 // the leader's time; a change's own time may come from a client

	Holds  objstore.Holds
	Cutoff objstore.Cutoff // measures the age of holds and entries
	Lost   []objstore.Ino  // see Map.LostFiles

	// Only a leader marks these files.
	SearchIndexes, Messages bool
}

// trashName records the removal of a name if the policy keeps it. It must precede unname.
// Replaced means that another file takes the name of mail, which is never a step of a move.
func (t *tx) trashName(dir *inode, name string, e dirent, replaced bool) error {
	held := t.held
	if t.id == objstore.RootVolume && e.isDir() {
		holds, err := t.holdsInRoot(e.ino, dir.Ino)
		if err != nil {
			return err
		}
		held = holds.Active(t.policy.Cutoff)
	}
	if len(t.policy.Rules) == 0 && !held {
		return nil
	}
	var in *inode // nil for an account
	if e.ino.Volume() == t.id {
		var err error
		if in, err = t.child(e.ino); err != nil {
			return err
		}
	}
	// Directories give the other entries their paths. Those of a search index would be
	// restored as empty databases.
	if !e.isDir() {
		if keep, err := t.worthKeeping(dir, name, in); err != nil || !keep && !replaced {
			return err
		}
	} else if index, err := t.isSearchIndexDir(dir, name); err != nil || index && !held {
		return err
	}
	if on, err := t.trashEnabled(e.isDir()); err != nil || !on && !held {
		return err
	}
	// Two names of an inode may go at the same reading of the clock.
	id := objstore.TrashID{Deleted: t.policy.Now, Ino: e.ino}
	for ; in != nil && in.trashRefs > 0; id.Deleted++ {
		if val, err := t.v.Get(appendTrashKey(t.scratch[:0], t.id, id)); err != nil {
			return err
		} else if val == nil {
			break
		}
	}
	if name == objstore.PreservedName {
		name += "~"
	}
	t.addToTrash(id, dir.Ino, e.typ, name, in)
	return nil
}

// addToTrash writes an entry. Its inode is nil for an account.
func (t *tx) addToTrash(id objstore.TrashID, parent objstore.Ino, typ uint32, name string, in *inode) {
	t.put(appendTrashKey(t.grab(trashKeyLen), t.id, id), appendTrashRecord(t.grab(trashHead+len(name)), parent, typ, name))
	t.vol.trash.entries++
	t.volDirty = true
	if in != nil {
		in.trashRefs++
		in.dirty = true
	}
}

func (t *tx) trashEnabled(forDir bool) (bool, error) {
	rules := t.policy.Rules
	switch {
	case t.id == objstore.RootVolume && forDir:
		return rules.Retention(t.id, 0) > 0, nil
	case t.id == objstore.RootVolume, len(rules) == 1 && rules[0].Dir == objstore.VolumeRoot(objstore.RootVolume):
		return rules.Nearest().Seconds > 0, nil
	}
	root, err := t.child(objstore.VolumeRoot(t.id))
	if err != nil {
		return false, err
	}
	return rules.RetentionNested(t.id, root.Parent, t.vol.above) > 0, nil
}

// trashReplaced moves mail to the trash before another file takes its name. It leaves
// out other files, because mail servers replace their lists and indexes all the time.
func (t *tx) trashReplaced(dir *inode, name string, e dirent) error {
	if e.isDir() || len(t.policy.Rules) == 0 && !t.held {
		return nil
	}
	keep, err := t.holdName(dir, name, e.ino)
	if err == nil && !keep {
		keep, err = t.isMail(dir, name, e.ino)
	}
	if err == nil && !keep {
		keep, err = isHeldUpload(t, e.ino)
	}
	if err != nil || !keep {
		return err
	}
	return t.trashName(dir, name, e, true)
}

// trashRename records the names that a rename removes: of replaced mail, of a replaced
// directory, and of a directory that Dovecot is about to delete.
func (t *tx) trashRename(m moving) error {
	if !m.old.isDir() {
		if m.over {
			return t.trashReplaced(m.to, m.c.NewName, m.new)
		}
		return nil
	}
	if m.over {
		if err := t.trashName(m.to, m.c.NewName, m.new, false); err != nil {
			return err
		}
	}
	if IsDeletionName(m.c.NewName) && m.old.ino.Volume() == t.id {
		return t.trashName(m.from, m.c.OldName, m.old, false)
	}
	return nil
}

func (t *tx) emptyTrash(c objstore.EmptyTrash) (res objstore.Result, err error) {
	if len(c.Entries) > objstore.MaxTrashBatch {
		return res, objstore.Invalid
	}
	left, seen := purgeBudget, make(map[objstore.TrashID]bool, len(c.Entries))
	for _, id := range c.Entries {
		if seen[id] {
			continue
		}
		seen[id] = true
		if done, err := t.removeFromTrash(id, &left); err != nil || !done {
			return objstore.Result{Orphan: id.Ino}, err
		}
	}
	return res, nil
}

// removeFromTrash removes one entry, and reports whether the budget in left sufficed.
func (t *tx) removeFromTrash(id objstore.TrashID, left *int) (done bool, err error) {
	key := appendTrashKey(t.grab(trashKeyLen), t.id, id)
	val, err := t.v.Get(key)
	if err != nil || val == nil {
		return true, err
	}
	if held, err := t.retained(key, val); err != nil || held {
		return true, err
	}
	if *left <= 0 {
		return false, nil
	}
	var in *inode
	if id.Ino.Volume() == t.id {
		if in, err = t.inode(id.Ino); err != nil {
			return false, err
		}
	}
	if in != nil && in.Nlink == 0 && in.trashRefs == 1 {
		// An orphan may still be open. Its client purges it.
		orphan, err := t.v.Get(appendInoKey(t.scratch[:0], kOrphan, in.Ino))
		if err != nil {
			return false, err
		}
		if orphan == nil {
			if done, err = t.purgeInode(in, left); err != nil || !done {
				// Without a name, the rest of the file cannot be restored.
				t.put(key, appendTrashRecord(t.grab(trashHead), 0, in.Mode&objstore.ModeType, ""))
				return false, err
			}
		}
	}
	if in != nil && in.trashRefs > 0 {
		in.trashRefs--
		in.dirty = true
	}
	t.del(key)
	t.vol.trash.entries -= min(1, t.vol.trash.entries)
	t.volDirty = true
	return true, nil
}

// countTrash applies the changes of the transaction's inodes to the trash counters.
func (t *tx) countTrash() {
	for _, in := range t.inodes {
		if now, was := in.trashShare(), in.counted; now != was {
			c := &t.vol.trash
			c.inodes, c.bytes = c.inodes+now.inodes-was.inodes, c.bytes+now.bytes-was.bytes
			t.volDirty = true
		}
	}
}
