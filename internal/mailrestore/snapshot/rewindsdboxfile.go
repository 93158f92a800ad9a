package snapshot

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// sdboxFile is a file of the mount or of its trash. Its record is zero unless it is an intact message.
type sdboxFile struct {
	dboxfile.Record
	attr objstore.Attr
	lost bool // it was overwritten, and the trash lacks its first text
}

func (f sdboxFile) isIntact() bool { return f.Size > 0 }

// isMessage reports whether the file has the GUID and the text of an intact one.
func (f sdboxFile) isMessage(other sdboxFile) (bool, error) {
	if f.GUID() != other.GUID() {
		return false, nil
	}
	return f.SameText(other.Record)
}

func (r *sdboxRepair) read(ctx context.Context, a objstore.Attr) (sdboxFile, error) {
	return r.readFrom(ctx, r.mount.Contents, a)
}

func (r *sdboxRepair) readFrom(ctx context.Context, from mailmerge.Source, a objstore.Attr) (sdboxFile, error) {
	contents, err := r.scanner.Scan(int64(a.Size), func(offset int64, length int) ([]byte, error) {
		return from.Read(ctx, a.Ino, uint64(offset), uint64(length))
	})
	if err != nil || !contents.IsIntact() || len(contents.Records) != 1 {
		return sdboxFile{attr: a}, err
	}
	return sdboxFile{Record: contents.Records[0], attr: a}, nil
}

// readFirst reads the oldest text that a file has had since the snapshot, and that the store still has.
func (r *sdboxRepair) readFirst(ctx context.Context, a objstore.Attr) (sdboxFile, error) {
	texts, err := r.mount.EarlierTexts(ctx, a.Ino, r.Since)
	if err != nil {
		return sdboxFile{}, err
	} else if len(texts.Copies) > 0 {
		a = texts.Copies[0]
	}
	first, err := r.read(ctx, a)
	first.lost = texts.Lost
	return first, err
}

// sdboxOriginals has the oldest intact file for each message and each name, among those that the trash has received
// since the snapshot and the files that a script or Dovecot has renamed. An overwritten file counts with its first text.
type sdboxOriginals struct {
	byGUID map[string]sdboxFile
	byName map[entryName]sdboxFile
}

type entryName struct {
	parent objstore.Ino
	name   string
}

// originalOf finds that of a damaged file by its name. The result is not intact if there is none.
func (r *sdboxRepair) originalOf(ctx context.Context, path string, now sdboxFile) (_ sdboxFile, err error) {
	if r.originals == nil {
		if r.originals, err = r.readOriginals(ctx); err != nil {
			return sdboxFile{}, err
		}
	}
	if len(r.originals.byName) == 0 {
		return sdboxFile{}, nil
	}
	dir, err := r.mount.InodeOf(ctx, filepath.Dir(path))
	if named := r.originals.byName[entryName{dir, filepath.Base(path)}]; !now.isIntact() || now.HasGarbledGUIDOf(named.Record) {
		return named, err
	}
	return r.originals.byGUID[now.GUID()], nil
}

func (r *sdboxRepair) readOriginals(ctx context.Context) (*sdboxOriginals, error) {
	o := &sdboxOriginals{map[string]sdboxFile{}, map[entryName]sdboxFile{}}
	type original struct {
		sdboxFile
		entryName
	}
	var all []original
	for _, e := range r.Trash {
		if !strings.HasPrefix(e.Name, maildir.SdboxPrefix) || strings.HasSuffix(e.Name, dboxfile.BrokenSuffix) {
			continue
		}
		f, err := r.readFirst(ctx, e.Attr)
		if err != nil && !objstore.Gone(err) {
			return nil, err
		}
		all = append(all, original{f, entryName{e.Parent, withoutSuffix(e.Name)}})
	}
	for path, a := range r.files {
		name := withoutSuffix(path)
		now, replaced := r.files[name]
		if !replaced || path == name {
			continue
		}
		f, err := r.readFirst(ctx, a)
		dir, dirErr := r.mount.InodeOf(ctx, filepath.Dir(path))
		if err := cmp.Or(dirErr, err); err != nil && !objstore.Gone(err) && !mailmerge.IsDamaged(err) {
			return nil, err
		}
		isBad := strings.HasSuffix(path, dboxfile.BrokenSuffix) && f.attr.Ino == a.Ino
		if f.attr.Mtime < now.Mtime && !isBad {
			all = append(all, original{f, entryName{dir, filepath.Base(name)}})
		}
	}
	slices.SortStableFunc(all, func(a, b original) int { return cmp.Compare(a.attr.Mtime, b.attr.Mtime) })
	for _, f := range slices.Backward(all) {
		if f.isIntact() {
			o.byGUID[f.GUID()], o.byName[f.entryName] = f.sdboxFile, f.sdboxFile
		}
	}
	return o, nil
}
