package mdbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailserver/dboxfile"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
)

// Survey is the state of a Storage at one moment. It has read only the files that differ from the backup's.
type Survey struct {
	*Storage
	places map[uint32][]doveadm.Place // by file
	gone   int                        // the newer messages that have left the map

	usable   map[uint32]*file   // the live files without damage; nil if unchanged
	damaged  []*file            // the other live files
	remains  map[uint32][]*file // the damaged, renamed, moved and deleted files, newest first
	earlier  map[uint32]*file   // the backup's versions of all those
	unmapped bool               // the map lacks a live file

	wholeBackup    *file // has the records of all its files; nil until one is needed
	local, mounted block
}

// Survey changes nothing.
func (s *Storage) Survey(ctx context.Context) (*Survey, error) {
	v := &Survey{Storage: s, places: map[uint32][]doveadm.Place{}, usable: map[uint32]*file{}, remains: map[uint32][]*file{}, earlier: map[uint32]*file{}}
	names, err := s.list(ctx) // first, because a delivery adds its file to the map after it has named it
	if err != nil {
		return nil, err
	}
	index, err := s.Map(ctx)
	if err != nil {
		return nil, err
	}
	v.gone = index.GoneSince(s.Mapped) - s.merged
	for _, p := range index.Places {
		if v.places[p.File] = append(v.places[p.File], p); len(v.places[p.File]) == 1 {
			names = append(names, nameOf(p.File))
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if err := v.addEntry(ctx, name); err != nil {
			return nil, fmt.Errorf("%q: %w", filepath.Join(s.Path, name), err)
		}
	}
	if err := errors.Join(v.addDeleted(ctx), v.addMoved(ctx)); err != nil {
		return nil, fmt.Errorf("read the files that %q has lost: %w", s.Path, err)
	}
	for _, files := range v.remains {
		slices.SortFunc(files, func(a, b *file) int { return cmp.Compare(b.attr.Ino, a.attr.Ino) })
	}
	return v, nil
}

// list returns the names that begin like that of a storage file.
func (s *Storage) list(ctx context.Context) (names []string, _ error) {
	entries, err := s.Mount.Target.List(ctx, s.Path)
	if onmount.IsMissing(err) {
		return nil, nil
	}
	for _, e := range entries {
		if _, found := idOf(e.Name); found && !strings.HasSuffix(e.Name, maildir.LockSuffix) {
			names = append(names, e.Name)
		}
	}
	return names, err
}

func isLiveName(name string) bool { return maildir.IsMdboxFile(maildir.MdboxStorage, name) }

func isRegular(a objstore.Attr) bool { return a.Mode&objstore.ModeType == objstore.ModeRegular }

func (v *Survey) addEntry(ctx context.Context, name string) error {
	a, err := v.Mount.Target.Stat(ctx, filepath.Join(v.Path, name))
	if err != nil || a == nil {
		return err
	}
	id, _ := idOf(name)
	if !isLiveName(name) {
		return v.addRemains(ctx, &file{id: id, name: name, attr: *a})
	} else if !isRegular(*a) {
		return errors.New("it is not a regular file; remove it, and repeat the command")
	}
	if was := v.Earlier[name]; was.Ino == a.Ino && was.Ctime == a.Ctime && mailmerge.LooksAlike(was, *a) && v.placesFit(id, a.Size) {
		v.usable[id] = nil
		return nil
	}
	f := &file{id: id, name: name, attr: *a}
	if err := v.scan(ctx, f); err != nil {
		return err
	}
	damaged, err := v.isDamaged(f)
	if damaged {
		v.damaged, v.remains[id] = append(v.damaged, f), append(v.remains[id], f)
	} else {
		v.usable[id], v.unmapped = f, v.unmapped || len(f.Records) > 0 && len(v.places[id]) == 0
	}
	return err
}

// placesFit reports whether the map has a file, and nothing beyond its end.
func (v *Survey) placesFit(id uint32, size uint64) bool {
	return len(v.places[id]) > 0 && !slices.ContainsFunc(v.places[id], func(p doveadm.Place) bool { return uint64(p.Offset+p.Size) > size })
}

// isDamaged ignores bytes that the map does not list, because a delivery may be writing them. It compares texts by
// their GUIDs, because the backup may have caught an append that Dovecot then took back.
func (v *Survey) isDamaged(f *file) (bool, error) {
	places := v.places[f.id]
	lacksRecord := func(p doveadm.Place) bool { _, found := f.at(p); return !found }
	unlistedDamage := len(places) == 0 && !f.IsIntact()
	if f.First == 0 || unlistedDamage || slices.ContainsFunc(places, lacksRecord) {
		return true, nil
	}
	for _, r := range f.Records {
		versions, err := v.versionsOf(f.id, r)
		if err != nil {
			return false, err
		}
		if changed, err := differsFromAll(r, versions); changed || err != nil {
			return changed, err
		}
	}
	return false, nil
}

// versionsOf returns the backup's records of a message in a file. A purge copies a record to another file as it is, also
// with a changed text. A record of another size in a newer place is a new copy, such as an import makes.
func (v *Survey) versionsOf(id uint32, r dboxfile.Record) ([]dboxfile.Record, error) {
	if earlier := v.earlier[id]; r.Offset < earlier.Size && len(earlier.withGUID(r.GUID())) > 0 {
		return earlier.withGUID(r.GUID()), nil
	} else if !v.Shown[r.GUID()] {
		return nil, nil
	}
	if v.wholeBackup == nil {
		all := &file{}
		for name := range v.Earlier {
			if id, _ := idOf(name); isLiveName(name) {
				f, err := v.readEarlier(id)
				if err != nil {
					return nil, err
				}
				all.Records = append(all.Records, f.Records...)
			}
		}
		v.wholeBackup = all
	}
	return slices.DeleteFunc(slices.Clone(v.wholeBackup.withGUID(r.GUID())), func(old dboxfile.Record) bool { return old.Size != r.Size }), nil
}

// differsFromAll is false without any version.
func differsFromAll(r dboxfile.Record, versions []dboxfile.Record) (bool, error) {
	for _, version := range versions {
		if same, err := r.SameText(version); same || err != nil {
			return false, err
		}
	}
	return len(versions) > 0, nil
}

// addRemains leaves out a file that was set aside before the backup.
func (v *Survey) addRemains(ctx context.Context, f *file) error {
	was, known := v.Earlier[f.name]
	isOld := known && !isLiveName(f.name) && mailmerge.LooksAlike(was, f.attr)
	if isOld || !isRegular(f.attr) {
		return nil
	}
	v.remains[f.id] = append(v.remains[f.id], f)
	return v.scan(ctx, f)
}

func (v *Survey) addDeleted(ctx context.Context) error {
	dir, err := v.Mount.Target.Stat(ctx, v.Path)
	for _, e := range v.Trash {
		inStorage := e.Parent == v.Dir || dir != nil && e.Parent == dir.Ino
		if id, found := idOf(e.Name); err == nil && found && inStorage {
			err = v.addRemains(ctx, &file{id: id, name: e.Name, attr: e.Attr, expired: e.Deleted < v.Since.UnixNano()})
		}
	}
	return err
}

// addMoved finds the backup's files that have any other name by now.
func (v *Survey) addMoved(ctx context.Context) error {
	for name, was := range v.Earlier {
		id, _ := idOf(name)
		isIt := func(f *file) bool { return f.attr.Ino == was.Ino }
		f, usable := v.usable[id]
		inPlace := usable && (f == nil || isIt(f))
		if !isLiveName(name) || inPlace || slices.ContainsFunc(v.remains[id], isIt) {
			continue
		}
		now, err := v.Mount.Source.Stat(ctx, was.Ino)
		switch {
		case objstore.Gone(err), err == nil && now.Attr.Atime != was.Atime: // a restored store gives the number to another file
			err = v.scanEarlier(id)
		case err == nil:
			err = v.addRemains(ctx, &file{id: id, name: name, attr: now.Attr})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// scan reads a file of the mount, which may have no name, and the backup's version.
func (v *Survey) scan(ctx context.Context, f *file) (err error) {
	f.Contents, err = dboxfile.Scan(&blockReader{&v.mounted, func(offset int64) ([]byte, error) {
		return v.Mount.Contents.Read(ctx, f.attr.Ino, uint64(offset), blockSize)
	}}, int64(f.attr.Size))
	return errors.Join(err, v.scanEarlier(f.id))
}

func (v *Survey) scanEarlier(id uint32) (err error) {
	if v.earlier[id] == nil {
		v.earlier[id], err = v.readEarlier(id)
	}
	return err
}

// readEarlier returns an empty file if the backup has none.
func (v *Survey) readEarlier(id uint32) (_ *file, err error) {
	f := &file{id: id, name: nameOf(id), attr: v.Earlier[nameOf(id)]}
	f.Contents, err = dboxfile.Scan(&blockReader{&v.local, func(offset int64) ([]byte, error) {
		copied, err := v.Copy.Open(filepath.Join(maildir.MdboxStorage, f.name))
		if err != nil {
			return nil, err
		}
		data, err := io.ReadAll(io.NewSectionReader(copied, offset, blockSize))
		return data, errors.Join(err, copied.Close())
	}}, int64(f.attr.Size))
	return f, err
}

// Unusable returns the paths of the damaged files, and of the missing ones that the map lists.
func (v *Survey) Unusable() (paths []string) {
	for _, id := range v.unusable() {
		paths = append(paths, filepath.Join(v.Path, nameOf(id)))
	}
	return paths
}

func (v *Survey) unusable() []uint32 {
	ids := slices.DeleteFunc(slices.Collect(maps.Keys(v.places)), func(id uint32) bool { _, usable := v.usable[id]; return usable })
	for _, f := range v.damaged {
		ids = append(ids, f.id)
	}
	return slices.Compact(slices.Sorted(slices.Values(ids)))
}

// NeedsRepair reports whether Dovecot would rebuild the indexes at some access, and drop mail.
func (v *Survey) NeedsRepair() bool { return v.unmapped || len(v.unusable()) > 0 }

// Doubled returns the GUIDs of the records that the map lists twice. A rebuild has added each while its delivery was
// waiting to commit it. A purge fails on such a map, and rebuilds. That corrects the map, but leaves both copies in the folder.
func (v *Survey) Doubled() (guids []string) {
	for id, f := range v.usable {
		listed := map[int64]bool{}
		for _, p := range v.places[id] {
			if f != nil && listed[p.Offset] {
				r, _ := f.at(p)
				guids = append(guids, r.GUID())
			}
			listed[p.Offset] = true
		}
	}
	return guids
}
