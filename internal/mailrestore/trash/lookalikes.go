package trash

import (
	"context"
	"crypto/sha256"
	"path/filepath"
	"slices"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// lookalikes recognizes the deleted Maildir messages that have neither their name nor their inode any more.
// A restore changes the inode, and a move by Dovecot can change the name.
type lookalikes struct {
	*mailmerge.Comparer
	files    map[mailmerge.Stamp][]*merge.File
	copies   map[*merge.File]int
	doubtful map[*merge.File]string // a live message that is either the file's copy or another upload
}

func newLookalikes(c *mailmerge.Comparer) *lookalikes {
	return &lookalikes{Comparer: c, files: map[mailmerge.Stamp][]*merge.File{}, copies: map[*merge.File]int{}, doubtful: map[*merge.File]string{}}
}

func (l *lookalikes) lookFor(f *merge.File) {
	key := mailmerge.StampOf(f.Attr)
	l.files[key] = append(l.files[key], f)
}

// mayHaveReturnedAs reports whether an equal live message can be the file's copy. One from before the deletion cannot.
// Neither can another upload of a deleted folder's message, because that may have returned from the trash first.
func mayHaveReturnedAs(f *merge.File, name string, ctime int64) bool {
	if f.WentWithDir && mailmerge.MayBeUploads(f.Name, name, f.Attr) {
		return false
	}
	return mayFollow(f, ctime)
}

// originalOf returns the file whose copy a live message is, or nil. Equal files get one message each.
func (l *lookalikes) originalOf(ctx context.Context, live *mailmerge.Live) (original *merge.File, _ error) {
	name, files := mailmerge.Identity(filepath.Base(live.Path)), l.files[mailmerge.StampOf(live.Attr)]
	if slices.ContainsFunc(files, func(f *merge.File) bool { return f.Ino == live.Attr.Ino || mailmerge.Identity(f.Name) == name }) {
		return nil, nil
	}
	var uploads []*merge.File // equal contents do not prove that it is their copy
	for _, f := range files {
		if !mayFollow(f, live.Attr.Ctime) {
			continue
		}
		switch equal, doubt, err := l.Equal(ctx, f.Attr, live); {
		case err != nil:
			return nil, err
		case !mayHaveReturnedAs(f, name, live.Attr.Ctime):
			if equal {
				uploads = append(uploads, f)
			}
		case doubt != nil:
			f.CompareErr = doubt
		case equal && (original == nil || l.copies[f] < l.copies[original]):
			original = f
		}
	}
	if original != nil {
		l.copies[original]++
		return original, nil
	}
	for _, f := range uploads {
		l.doubtful[f] = live.Path
	}
	return nil, nil
}

// joinExpunged calls join for each expunged file that equals a newer one, which may be its restored copy.
// The files must have been added newest first.
func (l *lookalikes) joinExpunged(ctx context.Context, join func(older, newer *merge.File)) error {
	var alike [][]*merge.File
	var unread []objstore.Attr
	for _, files := range l.files {
		if slices.ContainsFunc(files, func(f *merge.File) bool { return !f.WentWithDir && f.Ino != files[0].Ino }) {
			alike = append(alike, files)
			for _, f := range files {
				unread = append(unread, f.Attr)
			}
		}
	}
	if err := l.Earlier.Load(ctx, unread); err != nil { // together, because each read waits for the store
		return err
	}
	for _, files := range alike {
		newest := map[[sha256.Size]byte]*merge.File{}
		for _, f := range files {
			switch d, err := l.Earlier.Of(ctx, f.Attr); {
			case err != nil:
				return err
			case d.Err != nil:
				f.CompareErr = d.Err
			case newest[d.Sum] == nil:
				newest[d.Sum] = f
			case !f.WentWithDir:
				join(f, newest[d.Sum])
			}
		}
	}
	return nil
}
