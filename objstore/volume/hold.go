package volume

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"pillarbox/objstore"
)

// keyAttr is seal.KeyAttr, whose package imports this one.
const keyAttr = "trusted.pillarbox.key"

var errHeld = fmt.Errorf("the account is under a hold: %w", objstore.NotPermitted)

// IsMessage reports whether a file in a directory of this name is a Maildir or sdbox message.
func IsMessage(dir, name string) bool {
	if dir == "dbox-Mails" {
		uid, ok := strings.CutPrefix(name, "u.")
		return ok && isNumber(uid)
	}
	// With LAYOUT=fs, these may be folders that contain indexes.
	return (dir == "cur" || dir == "new") && !strings.HasPrefix(name, "dovecot") && !isTemporaryName(name)
}

// Held reports whether an account is under a hold.
func (p TrashPolicy) Held(v View, vol objstore.VolumeID) (bool, error) {
	if len(p.Holds) == 0 || vol == objstore.RootVolume {
		return false, nil
	}
	root, err := GetAttr(v, objstore.VolumeRoot(vol))
	if objstore.Gone(err) {
		return false, nil
	}
	return p.covers(root.Ino, root.Parent), err
}

func (p TrashPolicy) covers(dir, parent objstore.Ino) bool {
	return p.Holds.Covering(dir, parent).Active(p.Cutoff)
}

// enforceHolds refuses a change that would alter held mail or make it unreadable.
func (t *tx) enforceHolds(c objstore.Change) (err error) {
	if t.held, err = t.policy.Held(t.v, t.id); err != nil || !t.held {
		return err
	}
	switch c := c.(type) {
	case objstore.Write:
		return t.refuseMessage(c.Ino)
	case objstore.Share:
		return t.refuseMessage(c.Ino)
	case objstore.SetAttr:
		if c.Set&objstore.SetSize != 0 {
			return t.refuseMessage(c.Ino)
		}
	case objstore.SetXattr:
		return t.holdXattr(c)
	case objstore.RemoveXattr:
		if c.Name == keyAttr || strings.HasPrefix(c.Name, objstore.OldKeyAttrPrefix) {
			return errHeld
		}
	case objstore.Reparent:
		if c.From != c.To && slices.ContainsFunc(t.policy.Holds, func(h objstore.Hold) bool {
			return h.Dir == c.From && objstore.Holds{h}.Active(t.policy.Cutoff)
		}) {
			return errHeld
		}
	case objstore.Link, objstore.Remove, objstore.Rename, objstore.EmptyTrash:
		// These consult the holds once they have found their inodes.
	case objstore.Create, objstore.MoveChunk, objstore.Pack, objstore.Purge, objstore.FreeChunks, objstore.InitVolume,
		objstore.ReserveVolume, objstore.AttachVolume, objstore.PendVolume, objstore.SealVolume, objstore.DropVolume:
		// These preserve every file that has a name or a trash entry.
	}
	return nil
}

func (t *tx) refuseMessage(ino objstore.Ino) error {
	in, err := t.live(ino)
	if err == nil && in.message {
		return errHeld
	}
	return err
}

func (t *tx) holdXattr(c objstore.SetXattr) error {
	switch {
	case strings.HasPrefix(c.Name, objstore.OldKeyAttrPrefix):
		return errHeld
	case c.Name == objstore.HeldAttr:
		in, err := t.live(c.Ino)
		if err == nil {
			in.markMessage()
		}
		return err
	case c.Name != keyAttr:
		return nil
	}
	old, err := t.v.Get(appendNameKey(nil, kXattr, c.Ino, keyAttr))
	if err != nil || old == nil && t.vol.inodes == 1 { // a new account gets its key
		return err
	}
	if len(old) != 1+len(c.Value) {
		return errHeld
	}
	// A leader cannot verify a rewrapped key, so the previous one stays.
	t.put(appendNameKey(nil, kXattr, c.Ino, fmt.Sprintf("%s%x", objstore.OldKeyAttrPrefix, sha256.Sum256(old))), bytes.Clone(old))
	return nil
}

// markMessage leaves out empty files, whose contents may be yet to come.
func (in *inode) markMessage() {
	if in.Mode&objstore.ModeType == objstore.ModeRegular && in.Size > 0 {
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
	for _, dirName := range [...]string{"cur", "new", "dbox-Mails"} {
		if in.message || !IsMessage(dirName, name) {
			continue
		}
		if inside, err := t.hasPath(dir, dirName); err != nil {
			return false, err
		} else if inside {
			in.markMessage()
		}
	}
	return in.message, nil
}

// holdReplaced moves a held message to the trash before another file takes its name.
func (t *tx) holdReplaced(dir *inode, name string, e dirent) error {
	if held, err := t.holdName(dir, name, e.ino); err != nil || !held {
		return err
	}
	return t.trashName(dir, name, e)
}

func (t *tx) holdRename(m moving) error {
	if err := t.holdMoved(m, m.old, m.from); err != nil || !m.over {
		return err
	}
	if m.c.Exchange {
		return t.holdMoved(m, m.new, m.to)
	}
	return t.holdReplaced(m.to, m.c.NewName, m.new)
}

// holdMoved marks a renamed message, and keeps a held account in its domain.
func (t *tx) holdMoved(m moving, e dirent, from *inode) error {
	if t.id == objstore.RootVolume && e.isDir() && m.from != m.to && t.policy.covers(e.ino, from.Ino) {
		return errHeld
	}
	_, err := t.holdName(m.from, m.c.OldName, e.ino)
	if err == nil {
		_, err = t.holdName(m.to, m.c.NewName, e.ino)
	}
	return err
}

// retained reports whether a hold keeps a trash entry.
func (t *tx) retained(key, val []byte) (bool, error) {
	if len(t.policy.Holds) == 0 {
		return false, nil
	}
	e, err := decodeTrash(key, val)
	if err != nil || t.id == objstore.RootVolume && !e.Attr.IsDir() {
		return false, err
	}
	dir := objstore.Attr{Ino: e.Ino, Parent: e.Parent}
	if t.id != objstore.RootVolume {
		dir, err = GetAttr(t.v, objstore.VolumeRoot(t.id))
	}
	return e.Deleted > t.policy.Holds.Covering(dir.Ino, dir.Parent).Released(t.policy.Cutoff), err
}
