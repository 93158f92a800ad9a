package fusefs

import (
	"regexp"

	"pillarbox/cachefs"
	"pillarbox/internal/core/filecopy"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Accounts share no inodes, but tar, rsync, cp and restic skip a file whose link fails. A link
// of a Maildir message into another account therefore stores a copy. A message never changes, so
// the copy serves as well. Other files may be written or locked through either name, and keep EXDEV.

// rsyncTemporary matches .NAME.NUMBER, under which rsync links a file before it replaces an existing one.
var rsyncTemporary = regexp.MustCompile(`^\.(.+)\.[0-9]+$`)

// copyForLink returns an unnamed copy that takes the source's place in a link across accounts.
// It fails with objstore.CrossVolume unless the link would create a Maildir message.
func (r *raw) copyForLink(c objstore.Link) (*cachefs.Handle, error) {
	isMessage, err := r.namesMaildirMessage(c.Parent, c.Name)
	if err != nil {
		return nil, err
	}
	if !isMessage {
		return nil, objstore.CrossVolume
	}
	src, err := r.fs.GetAttr(r.ctx, c.Ino)
	if err != nil {
		return nil, err
	}
	if src.Mode&objstore.ModeType != objstore.ModeRegular || src.Nlink == 0 {
		return nil, objstore.CrossVolume
	}
	if r.shared {
		// cachefs assumes that the kernel drops outdated pages at each open, but it does not see the copy's open.
		r.notifier.InodeNotify(uint64(c.Ino), 0, 0)
	}
	return filecopy.Unnamed(r.ctx, r.fs, src, r.fs, c.Parent)
}

// namesMaildirMessage reports whether a file of this name is a Maildir message, or becomes one
// when rsync renames it. The Maildir's other directories need not exist yet.
func (r *raw) namesMaildirMessage(dir objstore.Ino, name string) (bool, error) {
	if match := rsyncTemporary.FindStringSubmatch(name); match != nil {
		name = match[1]
	}
	dirName, err := r.fs.NameAmong(r.ctx, dir, "cur", "new")
	return dirName != "" && volume.IsMessage(dirName, name), err
}
