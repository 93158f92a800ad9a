package snapshot

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// renamedByDovecot takes the files of a folder. Of two with one unique name, Dovecot gives either a new name.
// For each such file, it returns another that belongs to the same message.
func (s *scriptCopies) renamedByDovecot(ctx context.Context, paths []string) (map[string]string, error) {
	newer, err := statAll(slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return s.names[maildir.UniqueName(filepath.Base(path))] }))
	renamed := slices.DeleteFunc(newer, func(l *mailmerge.Live) bool {
		isLink := l.Attr.Nlink > 1 || s.moved[l.Attr.Ino] // the user has copied or moved it here
		return isLink && s.earlierOf(l) == nil || !mailmerge.WasNamedLater(filepath.Base(l.Path), l.Attr)
	})
	if err != nil || len(renamed) == 0 {
		return nil, err
	}
	index, err := s.index(ctx, paths)
	if err != nil {
		return nil, err
	}
	others := map[string]string{}
	for _, l := range renamed {
		other := index.byDelivery[index.deliveries[l.Path]]
		if f := s.earlierOf(l); f != nil {
			other = index.byName[mailmerge.Keys(f.Name)[0]]
		}
		if other != nil && other.Attr.Ino != l.Attr.Ino {
			others[l.Path] = other.Path
		}
	}
	return others, nil
}

// earlierOf returns the snapshot's message that has this very file, or nil.
func (s *scriptCopies) earlierOf(l *mailmerge.Live) *merge.File {
	if f := s.inodes[l.Attr.Ino]; f != nil && f.Attr.Atime == l.Attr.Atime {
		return f
	}
	return nil
}

type folderIndex struct {
	deliveries map[string]string          // merge.DeliveryOf each path
	byDelivery map[string]*mailmerge.Live // the file with the earliest name
	byName     map[string]*mailmerge.Live
}

// index reads the headers of a folder.
func (s *scriptCopies) index(ctx context.Context, paths []string) (*folderIndex, error) {
	files, err := statAll(paths)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(files, func(a, b *mailmerge.Live) int { return cmp.Compare(filepath.Base(a.Path), filepath.Base(b.Path)) })
	index := &folderIndex{map[string]string{}, map[string]*mailmerge.Live{}, map[string]*mailmerge.Live{}}
	for _, l := range files {
		index.byName[mailmerge.Keys(filepath.Base(l.Path))[0]] = l
		delivery, err := merge.DeliveryOf(ctx, mailmerge.File{From: s.mount.Contents, Attr: l.Attr})
		if err != nil && !objstore.Gone(err) && !mailmerge.IsDamaged(err) {
			return nil, err
		} else if delivery != "" {
			index.deliveries[l.Path], index.byDelivery[delivery] = delivery, cmp.Or(index.byDelivery[delivery], l)
		}
	}
	return index, nil
}
