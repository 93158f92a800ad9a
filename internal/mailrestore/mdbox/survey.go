package mdbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
)

// Survey is the state of a Storage at one moment. It has read only the files that differ from the backup's.
type Survey struct {
	*Storage
	index  doveadm.Map
	places map[uint32][]doveadm.Place // by file

	scanned  []*file            // the files of the mount that were read, oldest first
	usable   map[uint32]*file   // the live files without damage; nil if unchanged
	damaged  []*file            // the other live files
	remains  map[uint32][]*file // the damaged, renamed, moved and deleted files and the preserved versions, oldest first
	earlier  map[uint32]*file   // the backup's versions of all those
	unmapped bool               // the map lacks a live file

	originals      map[string]original // the oldest copy of each message in the scanned files, by GUID
	wholeBackup    *file               // has the records of all its files; nil until one is needed
	local, mounted dboxfile.Scanner
}

// original is a record, and its file.
type original struct {
	dboxfile.Record
	in *file
}

// Survey changes nothing.
func (s *Storage) Survey(ctx context.Context) (*Survey, error) {
	v := &Survey{Storage: s, places: map[uint32][]doveadm.Place{}, usable: map[uint32]*file{}, remains: map[uint32][]*file{}, earlier: map[uint32]*file{},
		originals: map[string]original{}}
	names, err := s.list(ctx) // first, because a delivery adds its file to the map after it has named it
	if err != nil {
		return nil, err
	}
	if v.index, err = s.Map(ctx); err != nil {
		return nil, err
	}
	for _, p := range v.index.Places {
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
	if err := v.judge(); err != nil {
		return nil, fmt.Errorf("compare the files in %q with their earlier versions: %w", s.Path, err)
	}
	return v, nil
}

// list returns the names that begin like that of a storage file.
func (s *Storage) list(ctx context.Context) (names []string, _ error) {
	entries, err := s.Mount.Store.List(ctx, s.Path)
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

func (v *Survey) addEntry(ctx context.Context, name string) error {
	a, err := v.Mount.Store.Stat(ctx, filepath.Join(v.Path, name))
	if err != nil || a == nil {
		return err
	}
	id, _ := idOf(name)
	if !isLiveName(name) {
		return v.addRemains(ctx, &file{id: id, name: name, attr: *a})
	} else if !a.IsRegular() {
		return errors.New("it is not a regular file; remove it, and repeat the command")
	}
	if was := v.Earlier[name]; was.Ino == a.Ino && was.Ctime == a.Ctime && mailmerge.LooksAlike(was, *a) && v.placesFit(id, a.Size) {
		v.usable[id] = nil
		return nil
	}
	f := &file{id: id, name: name, attr: *a}
	v.usable[id] = f // until judge has seen it
	return v.scan(ctx, f)
}

// placesFit reports whether the map has a file, and nothing beyond its end.
func (v *Survey) placesFit(id uint32, size uint64) bool {
	return len(v.places[id]) > 0 && !slices.ContainsFunc(v.places[id], func(p doveadm.Place) bool { return uint64(p.Offset+p.Size) > size })
}

// addRemains leaves out a file that was set aside before the backup.
func (v *Survey) addRemains(ctx context.Context, f *file) error {
	was, known := v.Earlier[f.name]
	isOld := known && !isLiveName(f.name) && mailmerge.LooksAlike(was, f.attr)
	if isOld || !f.attr.IsRegular() {
		return nil
	}
	return v.scan(ctx, f)
}

func (v *Survey) addDeleted(ctx context.Context) error {
	dir, err := v.Mount.Store.Stat(ctx, v.Path)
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
		f, usable := v.usable[id]
		unchanged := usable && f == nil
		scanned := slices.ContainsFunc(v.scanned, func(f *file) bool { return f.id == id && f.attr.Ino == was.Ino })
		if !isLiveName(name) || unchanged || scanned {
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

// scan reads a file of the mount, which may have no name, and its versions in the trash and in the backup.
func (v *Survey) scan(ctx context.Context, f *file) error {
	texts, err := v.Mount.EarlierTexts(ctx, f.attr.Ino, v.AsOf)
	if err != nil {
		return err
	}
	f.origin, f.lost = f.attr.Ino, texts.Lost
	var versions []*file
	for _, a := range texts.Copies {
		versions = append(versions, &file{id: f.id, name: f.name, attr: a, expired: f.expired, origin: f.origin, preserved: true})
	}
	for _, version := range append(versions, f) {
		version.Contents, err = v.mounted.Scan(int64(version.attr.Size), func(offset int64, length int) ([]byte, error) {
			return v.Mount.Contents.Read(ctx, version.attr.Ino, uint64(offset), uint64(length))
		})
		if err != nil {
			return err
		}
		v.scanned = append(v.scanned, version)
	}
	return v.scanEarlier(f.id)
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
	f.Contents, err = v.local.Scan(int64(f.attr.Size), func(offset int64, length int) ([]byte, error) {
		copied, err := v.Copy.Open(filepath.Join(maildir.MdboxStorage, f.name))
		if err != nil {
			return nil, err
		}
		data, err := io.ReadAll(io.NewSectionReader(copied, offset, int64(length)))
		return data, errors.Join(err, copied.Close())
	})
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

// Doubled returns the records that the map lists twice. A rebuild has added each while its delivery was waiting to commit it.
// A purge fails on such a map, and rebuilds. That corrects the map, but leaves both copies in the folders.
func (v *Survey) Doubled() (doubled []Double) {
	for id, f := range v.usable {
		listed := map[int64]doveadm.Place{}
		for _, p := range v.places[id] {
			if first, twice := listed[p.Offset]; twice && f != nil {
				r, _ := f.at(p)
				doubled = append(doubled, Double{GUID: r.GUID(), Folder: r.Folder(), Shown: first.IsUsed() && p.IsUsed()})
			}
			listed[p.Offset] = p
		}
	}
	return doubled
}

// Double is a message that the map lists twice.
type Double struct {
	GUID   string
	Folder string // the directory of the folder to which it was delivered
	Shown  bool   // neither copy was expunged
}
