package volume

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

var errHeld = fmt.Errorf("the account is under a hold: %w", objstore.NotPermitted)

// IsMessage reports whether a file in a directory of this name is a Maildir or sdbox message.
func IsMessage(dir, name string) bool { return maildir.IsMessage(dir, name) }

// Held reports whether an account is under a hold.
func (p TrashPolicy) Held(v View, vol objstore.VolumeID) (bool, error) {
	if len(p.Holds) == 0 || vol == objstore.RootVolume {
		return false, nil
	}
	root, err := GetAttr(v, objstore.VolumeRoot(vol))
	if objstore.Gone(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	above, err := AncestorsOf(v, vol)
	return p.covers(root.Ino, root.Parent, above), err
}

func (p TrashPolicy) covers(dir, parent objstore.Ino, above objstore.Ancestors) bool {
	return p.Holds.CoveringNested(dir, parent, above).Active(p.Cutoff)
}

// loses reports whether an active hold of from is missing in to.
func (p TrashPolicy) loses(from, to objstore.Holds) bool {
	return slices.ContainsFunc(from, func(h objstore.Hold) bool {
		kept := slices.ContainsFunc(to, func(other objstore.Hold) bool { return other.Dir == h.Dir })
		return !kept && objstore.Holds{h}.Active(p.Cutoff)
	})
}

// holdsInRoot returns the holds that cover an entry of one of the root volume's directories.
func (t *tx) holdsInRoot(ino, parent objstore.Ino) (objstore.Holds, error) {
	if len(t.policy.Holds) == 0 {
		return t.policy.Holds.Covering(ino, parent), nil
	}
	above, err := FindAncestors(t.v, parent)
	return t.policy.Holds.CoveringNested(ino, parent, above), err
}

// pins reports whether a hold is set on a directory or below it. Such a directory keeps
// its name, because a new directory of that name would have no hold.
func (p TrashPolicy) pins(dir objstore.Ino) bool {
	return slices.ContainsFunc(p.Holds, func(h objstore.Hold) bool {
		return (h.Dir == dir || slices.Contains(h.Above, dir)) && objstore.Holds{h}.Active(p.Cutoff)
	})
}

// enforceHolds refuses a change that would alter held mail or make it unreadable.
func (t *tx) enforceHolds(c objstore.Change) (err error) {
	if t.held, err = t.policy.Held(t.v, t.id); err != nil || !t.held {
		return err
	}
	switch c := c.(type) {
	case objstore.Create:
		return t.holdCreate(c)
	case objstore.SealVolume:
		if !c.Undo && !t.vol.sealed && t.policy.pins(objstore.VolumeRoot(t.id)) {
			return errHeld
		}
	case objstore.Write:
		return t.refuseMessage(c.Ino)
	case objstore.Share:
		return t.refuseMessage(c.Ino)
	case objstore.SetAttr:
		if c.Set&objstore.SetSize != 0 {
			return t.refuseMessage(c.Ino)
		}
	case objstore.Reparent:
		return t.holdReparent(c)
	case objstore.Link, objstore.Remove, objstore.Rename, objstore.EmptyTrash, objstore.SetXattr, objstore.RemoveXattr, objstore.Preserve,
		objstore.PutFile, objstore.RemoveFile:
		// These consult the holds once they have found their inodes.
	case objstore.MoveChunk, objstore.Pack, objstore.Purge, objstore.FreeChunks, objstore.InitVolume,
		objstore.ReserveVolume, objstore.AttachVolume, objstore.PendVolume, objstore.DropVolume, objstore.EncryptBodies:
		// These preserve every file that has a name or a trash entry.
	}
	return nil
}

// holdReparent refuses to take an account out of a hold.
func (t *tx) holdReparent(c objstore.Reparent) error {
	root, err := t.live(objstore.VolumeRoot(t.id))
	if err != nil || root.Parent != c.From { // then the change has no effect
		return err
	}
	holds := t.policy.Holds
	if t.policy.loses(holds.CoveringNested(root.Ino, c.From, t.vol.above), holds.CoveringNested(root.Ino, c.To, c.Above)) {
		return errHeld
	}
	return nil
}

// holdCreate refuses to write a message in place: the leader cannot tell when it is complete.
func (t *tx) holdCreate(c objstore.Create) error {
	if c.Name == "" || c.Mode&objstore.ModeType != objstore.ModeRegular {
		return nil
	}
	dir, err := t.openDir(c.Parent)
	if err != nil {
		return err
	}
	if is, err := t.isMessageName(dir, c.Name); err != nil || !is {
		return err
	}
	return cmp.Or(t.free(c.Parent, c.Name), errHeld)
}

// refuseMessage lets an empty message receive its contents, which may follow its rename.
func (t *tx) refuseMessage(ino objstore.Ino) error {
	in, err := t.live(ino)
	if err == nil {
		err = t.markIfUpload(in)
	}
	if err == nil && in.message && in.Size > 0 {
		return errHeld
	}
	return err
}

// markIfUpload treats an object in a held bucket as a message, because a mail server may store one under any key.
func (t *tx) markIfUpload(in *inode) error {
	if !t.held || in.message || !in.HasXattr {
		return nil
	}
	record, err := xattrOrNil(t, in.Ino, objstore.S3ObjectAttr)
	if IsBucketUpload(record, in.Size) {
		in.markMessage()
	}
	return err
}

// keepsKey reports whether an attribute is a key that a hold protects. Every hold protects
// the root volume's key, which a mount needs to start.
func (t *tx) keepsKey(name string) bool {
	return (name == objstore.KeyAttr || strings.HasPrefix(name, objstore.OldKeyAttrPrefix)) &&
		(t.held || t.id == objstore.RootVolume && t.policy.Holds.Active(t.policy.Cutoff))
}

// holdKey precedes a change of an attribute, and maintains the previous keys.
func (t *tx) holdKey(in *inode, c objstore.SetXattr) error {
	switch keeps := t.keepsKey(c.Name); {
	case !keeps && c.Name == objstore.KeyAttr && in.HasXattr:
		return t.dropOldKeys(c.Ino)
	case !keeps:
		return nil
	case c.Name != objstore.KeyAttr:
		return errHeld
	}
	old, err := t.v.Get(appendNameKey(nil, kXattr, c.Ino, objstore.KeyAttr))
	isFirstKey := old == nil && len(c.Value) > destroyedKeyLen // it hides nothing: unencrypted mail is read without a key
	if err != nil || isFirstKey {
		return err
	}
	if len(old) != 1+len(c.Value) {
		return errHeld
	}
	// A leader cannot verify a rewrapped key, so the previous one stays.
	t.put(appendNameKey(nil, kXattr, c.Ino, fmt.Sprintf("%s%x", objstore.OldKeyAttrPrefix, sha256.Sum256(old))), bytes.Clone(old))
	return nil
}

// dropOldKeys removes the keys that an ended hold has kept, so that none outlives a destroyed key.
func (t *tx) dropOldKeys(top objstore.Ino) error {
	return t.v.Scan(appendNameKey(nil, kXattr, top, objstore.OldKeyAttrPrefix), nil, func(key, _ []byte) bool {
		t.delCopy(key)
		return true
	})
}

// markHeld carries out objstore.HeldAttr. It keeps the ctime, which is Dovecot's save date.
func (t *tx) markHeld(in *inode) (objstore.Result, error) {
	if !t.held {
		return objstore.Result{}, fmt.Errorf("the account is not under a hold: %w", objstore.NotPermitted)
	}
	in.markMessage()
	return objstore.Result{Attr: in.Attr}, nil
}

func (in *inode) markMessage() {
	if in.Mode&objstore.ModeType == objstore.ModeRegular && !in.message {
		in.message, in.dirty = true, true
	}
}

// holdName marks a file that gets or loses a message's name, and reports whether it is held.
func (t *tx) holdName(dir *inode, name string, ino objstore.Ino) (bool, error) {
	if !t.held {
		return false, nil
	}
	in, err := t.child(ino)
	if err != nil {
		return false, err
	}
	if in.message {
		return true, nil
	}
	is, err := t.isMessageName(dir, name)
	if is {
		in.markMessage()
	}
	return in.message, err
}

func (t *tx) isMessageName(dir *inode, name string) (bool, error) {
	for _, dirName := range maildir.MessageDirs {
		if !IsMessage(dirName, name) {
			continue
		}
		if inside, err := t.hasPath(dir, dirName); err != nil || inside {
			return inside, err
		}
	}
	return false, nil
}

func (t *tx) holdRename(m moving) error {
	if err := t.holdMoved(m, m.old, m.c.OldName, m.c.NewName); err != nil || !m.over {
		return err
	}
	if m.c.Exchange {
		return t.holdMoved(m, m.new, m.c.NewName, m.c.OldName)
	}
	if t.policy.pins(m.new.ino) {
		return errHeld
	}
	return nil
}

// holdMoved marks a renamed message. It refuses to move an account out of a hold, or into
// one, where its messages would have no mark.
func (t *tx) holdMoved(m moving, e dirent, oldName, newName string) error {
	if t.id == objstore.RootVolume && e.isDir() {
		return t.holdMovedInRoot(e.ino, m.from.Ino, m.to.Ino)
	}
	if e.isDir() {
		return t.refuseNewMessages(e.ino, oldName, newName)
	}
	_, err := t.holdName(m.from, m.c.OldName, e.ino)
	if err == nil {
		_, err = t.holdName(m.to, m.c.NewName, e.ino)
	}
	return err
}

// holdMovedInRoot lets a directory or an account move between two directories with the same
// holds. Without nested rules, it refuses every move under a hold.
func (t *tx) holdMovedInRoot(ino, from, to objstore.Ino) error {
	p := t.policy
	if p.pins(ino) {
		return errHeld
	}
	if from == to {
		return nil
	}
	here, errHere := t.holdsInRoot(ino, from)
	there, errThere := t.holdsInRoot(ino, to)
	if err := cmp.Or(errHere, errThere); err != nil {
		return err
	}
	if p.loses(here, there) || p.loses(there, here) {
		return errHeld
	}
	return nil
}

// refuseNewMessages refuses to rename a directory if that turns its files into messages.
func (t *tx) refuseNewMessages(dir objstore.Ino, oldName, newName string) (refusal error) {
	if !t.held || oldName == newName || !slices.Contains(maildir.MessageDirs, newName) {
		return nil
	}
	err := t.v.Scan(appendInoKey(nil, kCookie, dir), nil, func(key, val []byte) bool {
		e, name, err := decodeCookieRecord(key, val)
		if refusal = err; err == nil && !e.isDir() && IsMessage(newName, string(name)) && !IsMessage(oldName, string(name)) {
			refusal = errHeld
		}
		return refusal == nil
	})
	return cmp.Or(err, refusal)
}

// retained reports whether a hold keeps a trash entry.
func (t *tx) retained(key, val []byte) (bool, error) {
	if len(t.policy.Holds) == 0 {
		return false, nil
	}
	e, err := decodeTrash(key, val)
	if err != nil || t.id == objstore.RootVolume && !e.Attr.IsDir() || slices.Contains(t.policy.Lost, e.Ino) {
		return false, err
	}
	if t.id == objstore.RootVolume {
		holds, err := t.holdsInRoot(e.Ino, e.Parent)
		return e.Deleted > holds.Released(t.policy.Cutoff), err
	}
	top, err := GetAttr(t.v, objstore.VolumeRoot(t.id))
	return e.Deleted > t.policy.Holds.CoveringNested(top.Ino, top.Parent, t.vol.above).Released(t.policy.Cutoff), err
}
