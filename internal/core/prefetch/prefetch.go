// Package prefetch selects the metadata and small bodies that a leader returns in one response,
// so that a client with a cold cache does not need a round trip for each.
package prefetch

import (
	"context"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// The limits of a Bundle.
const (
	MaxDirs      = 16
	MaxEntries   = 256       // of all directories
	MaxBodyBytes = 256 << 10 // of all bodies
	// Span is the length at the start of a file whose extents a File lists.
	Span = 16 * objstore.ChunkSize

	// A bundle takes the bundles of other inodes until it has reached one of these limits.
	MaxOthers       = 63
	MaxBatchBytes   = 1 << 20 // of all bodies
	maxBatchEntries = 2048

	dirEntries     = 128
	messageEntries = 32 // a delivery must not fill the cache with the names of old mail
	maxFiles       = 32
	maxFileExtents = 64
)

// KeyAttr is the extended attribute of a volume's top directory that holds its wrapped key.
const KeyAttr = objstore.KeyAttr

// Source is an OSD that serves bundles.
type Source interface {
	// Prefetch returns the bundle of a directory or file in an account.
	Prefetch(ctx context.Context, pg uint32, ino objstore.Ino) (Bundle, error)
}

// Bundle is a part of one volume at one moment.
type Bundle struct {
	Attr  objstore.Attr // of the inode that was asked for
	Key   []byte        // KeyAttr of an encrypted volume, in the bundle of a directory
	Dirs  []Dir
	Files []File
}

// Dir holds the first entries of a directory, with their attributes.
type Dir struct {
	Ino      objstore.Ino
	Entries  []objstore.DirEntry
	Complete bool
}

// File holds a file's extents, and some of the small bodies that they refer to.
type File struct {
	Ino     objstore.Ino
	Extents []objstore.Extent
	Bodies  []Body
}

// Body is a whole small body, as it was written. It may be encrypted.
type Body struct {
	ID   objstore.ChunkID
	Data []byte
}

// Select returns a bundle without its bodies. That of a directory has the directories that
// lead to its inbox, and the mail server's control files in them. It has no message.
func Select(v volume.View, ino objstore.Ino) (b Bundle, _ error) {
	a, err := volume.GetAttr(v, ino)
	if err != nil {
		return b, err
	}
	if b.Attr = a; !a.IsDir() {
		err = b.addFile(v, ino)
		return b, err
	}
	b.Key, _ = volume.GetXattr(v, objstore.VolumeRoot(ino.Volume()), KeyAttr) // without it, the client asks
	queue, left := []objstore.Ino{ino}, MaxEntries
	for ; len(queue) > 0 && len(b.Dirs) < MaxDirs && left > 0; queue = queue[1:] {
		d, err := readDir(v, queue[0], left)
		if err != nil {
			return Bundle{}, err
		}
		b.Dirs, left = append(b.Dirs, d), left-len(d.Entries)
		for _, e := range d.Entries {
			switch {
			case e.Attr == nil:
			case e.Attr.IsDir() && leadsToInbox(e.Name):
				queue = append(queue, e.Ino)
			case e.Type == objstore.ModeRegular && e.Attr.Size > 0 && isControlFile(e.Name) && len(b.Files) < maxFiles:
				if err := b.addFile(v, e.Ino); err != nil {
					return Bundle{}, err
				}
			}
		}
	}
	return b, nil
}

// AddOthers adds the directories and files of other inodes' bundles. It skips an inode that it cannot
// read, which the client's own request then reports.
func (b *Bundle) AddOthers(v volume.View, inos []objstore.Ino) {
	entries, bytes := b.size()
	for _, ino := range inos {
		if entries >= maxBatchEntries || bytes >= MaxBatchBytes {
			return
		}
		other, err := Select(v, ino)
		if err != nil {
			continue
		}
		b.Dirs, b.Files = append(b.Dirs, other.Dirs...), append(b.Files, other.Files...)
		moreEntries, moreBytes := other.size()
		entries, bytes = entries+moreEntries, bytes+moreBytes
	}
}

// size counts extents as entries, and the bytes of inline data and small bodies.
func (b *Bundle) size() (entries, bytes int) {
	for _, d := range b.Dirs {
		entries += len(d.Entries)
	}
	for _, f := range b.Files {
		entries += len(f.Extents)
		for _, e := range f.Extents {
			if e.Kind == objstore.Resident || e.Kind == objstore.Inline {
				bytes += int(e.Len)
			}
		}
	}
	return entries, bytes
}

// readDir leaves a directory with many messages empty.
func readDir(v volume.View, dir objstore.Ino, limit int) (Dir, error) {
	names, err := volume.ReadDir(v, dir, 0, messageEntries+1, false)
	if err != nil || len(names) > messageEntries && maildir.BeginsLikeMessage(names[0].Name) && maildir.BeginsLikeMessage(names[messageEntries].Name) {
		return Dir{Ino: dir}, err
	}
	limit = min(limit, dirEntries)
	if len(names) > 0 {
		names, err = volume.ReadDir(v, dir, 0, limit, true)
	}
	return Dir{Ino: dir, Entries: names, Complete: len(names) < limit}, err
}

// addFile skips a fragmented file.
func (b *Bundle) addFile(v volume.View, ino objstore.Ino) error {
	extents, err := volume.Extents(v, ino, 0, Span)
	if err == nil && len(extents) <= maxFileExtents {
		b.Files = append(b.Files, File{Ino: ino, Extents: extents})
	}
	return err
}

// AddBodies reads small bodies up to a number of bytes. It skips those that it cannot read, which
// the client's own read then repairs or reports.
func (b *Bundle) AddBodies(left int, read func(objstore.ChunkID) ([]byte, error)) {
	for i := range b.Files {
		f := &b.Files[i]
		for _, e := range f.Extents {
			if e.Kind != objstore.Resident || int(e.Len) > left || slices.ContainsFunc(f.Bodies, func(b Body) bool { return b.ID == e.Chunk }) {
				continue
			}
			if data, err := read(e.Chunk); err == nil && len(data) <= left {
				f.Bodies, left = append(f.Bodies, Body{e.Chunk, data}), left-len(data)
			}
		}
	}
}

var towardsInbox = slices.Concat(maildir.RootNames, maildir.Parts, []string{"mail", maildir.DboxFolders, "INBOX", maildir.DboxMails})

func leadsToInbox(name string) bool {
	return slices.ContainsFunc(towardsInbox, func(dir string) bool { return strings.EqualFold(dir, name) })
}

// isControlFile leaves out rotated logs, which are rarely read.
func isControlFile(name string) bool {
	return maildir.HasRole(name, maildir.Metadata|maildir.DovecotLike) && !strings.HasSuffix(name, maildir.RotatedLogSuffix)
}
