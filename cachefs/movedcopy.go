package cachefs

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/copynote"
	"pillarbox/objstore"
)

// noteCopy follows a rename between volumes, which has failed. Programs such as mv then copy the directory and
// remove the original, so only a note leads an erasure or a rollback to the copy. An error must keep the program from copying.
func noteCopy(ctx context.Context, fs *FS, c objstore.Rename) error {
	err := markMove(ctx, fs, c.OldParent.Volume(), c.NewParent.Volume())
	if err == nil {
		err = writeCopyNote(ctx, fs, c)
	}
	if errors.Is(err, objstore.NotPermitted) || objstore.Gone(err) { // a restricted client cannot see all paths
		return nil
	}
	return err
}

// markMove ignores a move to or from a directory above accounts.
func markMove(ctx context.Context, fs *FS, from, to objstore.VolumeID) error {
	if from == objstore.RootVolume || to == objstore.RootVolume || from == to {
		return nil
	}
	mark := func(vol objstore.VolumeID, name string, other objstore.VolumeID) error {
		move := objstore.Move{Other: other, Time: time.Now().UnixNano()}
		return fs.SetXattr(ctx, objstore.SetXattr{Ino: objstore.VolumeRoot(vol), Name: name, Value: move.Encode()})
	}
	if err := mark(from, objstore.MovedOutAttr, to); err != nil {
		return err
	}
	return mark(to, objstore.MovedInAttr, from)
}

func writeCopyNote(ctx context.Context, fs *FS, c objstore.Rename) error {
	moved, err := fs.store.Lookup(ctx, c.OldParent, c.OldName)
	if err != nil || !moved.IsDir() {
		return err
	}
	if occupied, err := hasContents(ctx, fs, c.NewParent, c.NewName); err != nil || occupied { // the move fails
		return err
	}
	holder, holderPath, to, err := placeInHolder(ctx, fs, c.NewParent, c.NewName)
	if err != nil {
		return err
	}
	source, sourcePath, below, err := placeInHolder(ctx, fs, c.OldParent, c.OldName)
	if err != nil {
		return err
	}
	from := path.Join(sourcePath, below)
	if noted, err := isNotedAbove(ctx, fs, from, path.Join(holderPath, to)); err != nil || noted {
		return err
	}
	notes := []copynote.Note{{From: from, To: to}}
	if moved.HasIdentity() {
		source, below = moved.Ino, ""
	}
	earlier, err := attrOrNil(ctx, fs, source, objstore.EarlierPathsAttr)
	if err != nil {
		return err
	}
	for _, p := range objstore.EarlierPaths(earlier) {
		notes = append(notes, copynote.Note{From: path.Join(p, below), To: to})
	}
	value, err := attrOrNil(ctx, fs, holder, copynote.Attr(to))
	if err != nil {
		return err
	}
	return fs.SetXattr(ctx, objstore.SetXattr{Ino: holder, Name: copynote.Attr(to), Value: copynote.Add(value, notes...)})
}

// isNotedAbove reports whether a move is part of that of a directory above. While mv copies, it tries to rename each subdirectory.
func isNotedAbove(ctx context.Context, fs *FS, from, to string) (bool, error) {
	dir := objstore.VolumeRoot(objstore.RootVolume)
	holder, below := dir, ""
	for name, rest, more := strings.Cut(to[1:], "/"); more; name, rest, more = strings.Cut(rest, "/") {
		below = path.Join(below, name)
		if above, matches := strings.CutSuffix(from, "/"+rest); matches {
			value, err := attrOrNil(ctx, fs, holder, copynote.Attr(below))
			if err != nil || slices.Contains(copynote.Parse(value), copynote.Note{From: above, To: below}) {
				return err == nil, err
			}
		}
		a, err := fs.store.Lookup(ctx, dir, name)
		if err != nil {
			return false, err
		}
		dir = a.Ino
		if a.HasIdentity() {
			holder, below = dir, ""
		}
	}
	return false, nil
}

// placeInHolder returns the account that has a name, or else its directory, with the paths to it and from it.
func placeInHolder(ctx context.Context, fs *FS, dir objstore.Ino, name string) (holder objstore.Ino, holderPath, below string, _ error) {
	if holder = dir; dir.Volume() != objstore.RootVolume {
		holder = objstore.VolumeRoot(dir.Volume())
	}
	holderPath, err := fs.PathOf(ctx, holder)
	if err != nil {
		return 0, "", "", err
	}
	dirPath, err := fs.PathOf(ctx, dir)
	return holder, path.Join("/", holderPath), path.Join(".", strings.TrimPrefix(dirPath, holderPath), name), err
}

// hasContents reports whether a name exists, and is not an empty directory.
func hasContents(ctx context.Context, fs *FS, dir objstore.Ino, name string) (bool, error) {
	a, err := fs.store.Lookup(ctx, dir, name)
	if errors.Is(err, objstore.NotFound) {
		return false, nil
	} else if err != nil || !a.IsDir() {
		return true, err
	}
	for _, err := range objstore.Entries(ctx, fs, a.Ino) {
		return true, err
	}
	return false, nil
}

func attrOrNil(ctx context.Context, fs *FS, ino objstore.Ino, name string) ([]byte, error) {
	value, err := fs.store.GetXattr(ctx, ino, name)
	if errors.Is(err, objstore.NoAttr) {
		return nil, nil
	}
	return value, err
}
