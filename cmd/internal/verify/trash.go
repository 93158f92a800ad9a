package verify

import (
	"context"
	"path"

	"pillarbox/cmd/internal/node"
	"pillarbox/objstore"
)

// trashIndex holds the files of one volume that only the trash keeps.
type trashIndex struct {
	vol     objstore.VolumeID
	entries map[objstore.Ino]objstore.TrashEntry
}

// formerPath returns the path under which 'trash purge' finds a deleted file. It returns false for
// a live file, and if the path is unknown, as in a deleted folder.
func (x *trashIndex) formerPath(ctx context.Context, s *node.Store, ino objstore.Ino) (string, bool) {
	if x.entries == nil || x.vol != ino.Volume() {
		x.load(ctx, s, ino.Volume())
	}
	e, ok := x.entries[ino]
	if !ok {
		return "", false
	}
	dir, err := objstore.DirPath(ctx, s.Store, e.Parent)
	return path.Join(dir, e.Name), err == nil
}

func (x *trashIndex) load(ctx context.Context, s *node.Store, vol objstore.VolumeID) {
	x.vol, x.entries = vol, map[objstore.Ino]objstore.TrashEntry{}
	for after := (objstore.TrashID{}); ; {
		page, err := s.Client.Trash(ctx, vol, after)
		for _, e := range page {
			if after = e.TrashID; e.Attr.Nlink == 0 && e.Name != "" {
				x.entries[e.Ino] = e
			}
		}
		if err != nil || len(page) < objstore.MaxTrashBatch { // the walk's own name also identifies a file
			return
		}
	}
}
