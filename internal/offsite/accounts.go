package offsite

import (
	"context"
	"maps"
	"path"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Reconcile compares the names in a copy's root volume with its volumes. They can disagree,
// because each group is copied at its own time. NeedsName is true for the volumes in use.
// Dangling volumes have a name, but are missing or removed. Both results are sorted.
func Reconcile[Name any](names map[objstore.VolumeID]Name, needsName map[objstore.VolumeID]bool) (dangling, unnamed []objstore.VolumeID) {
	dangling = slices.DeleteFunc(slices.Sorted(maps.Keys(names)), func(vol objstore.VolumeID) bool { return needsName[vol] })
	for _, vol := range slices.Sorted(maps.Keys(needsName)) {
		if _, named := names[vol]; needsName[vol] && !named && vol != objstore.RootVolume {
			unnamed = append(unnamed, vol)
		}
	}
	return dangling, unnamed
}

// Walk visits every name in a volume. Unlike objstore.Paths, it takes the volume's path, which would cost
// a listing of the domain for each account. It continues past a missing directory, and then returns that error.
func Walk(ctx context.Context, v volume.View, vol objstore.VolumeID, top string, visit func(dir, ino objstore.Ino, name string)) (gone error) {
	paths := map[objstore.Ino]string{objstore.VolumeRoot(vol): top}
	for dirs := []objstore.Ino{objstore.VolumeRoot(vol)}; len(dirs) > 0; dirs = dirs[1:] {
		for e, err := range objstore.Entries(ctx, volume.Tree{View: v}, dirs[0]) {
			if objstore.Gone(err) {
				gone = err
				break
			} else if err != nil {
				return err
			}
			name := path.Join(paths[dirs[0]], e.Name)
			visit(dirs[0], e.Ino, name)
			if e.Type == objstore.ModeDir && e.Ino.Volume() == vol && paths[e.Ino] == "" { // damaged metadata can have loops
				paths[e.Ino], dirs = name, append(dirs, e.Ino)
			}
		}
	}
	return gone
}
