package mdbox

import (
	"cmp"
	"slices"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/mailserver/doveadm"
)

// judge compares the scanned files with the map and with their earlier versions.
func (v *Survey) judge() error {
	slices.SortStableFunc(v.scanned, func(a, b *file) int { return cmp.Compare(a.origin, b.origin) })
	for _, f := range v.scanned {
		live := v.usable[f.id] == f
		v.dropGarbled(f)
		changed, err := v.compareTexts(f)
		switch {
		case err != nil:
			return err
		case !live:
			v.remains[f.id] = append(v.remains[f.id], f)
		case changed || !v.matchesMap(f):
			v.damaged, v.remains[f.id] = append(v.damaged, f), append(v.remains[f.id], f)
			delete(v.usable, f.id)
		case len(f.Records) > 0 && len(v.places[f.id]) == 0:
			v.unmapped = true
		}
	}
	return nil
}

// dropGarbled forgets the records whose GUIDs a script has changed, which would pass for newer messages.
func (v *Survey) dropGarbled(f *file) {
	f.Records = slices.DeleteFunc(f.Records, func(r dboxfile.Record) bool {
		return slices.ContainsFunc(append([]*file{v.earlier[f.id]}, v.remains[f.id]...), func(older *file) bool {
			was, found := older.at(doveadm.Place{Offset: r.Offset, Size: r.Size})
			return found && r.HasGarbledGUIDOf(was)
		})
	})
}

// matchesMap ignores bytes that the map does not list, because a delivery may be writing them.
func (v *Survey) matchesMap(f *file) bool {
	places := v.places[f.id]
	if len(places) == 0 {
		return f.IsIntact()
	}
	return f.First > 0 && !slices.ContainsFunc(places, func(p doveadm.Place) bool { _, found := f.at(p); return !found })
}

// compareTexts takes the files from the oldest. It matches records by their GUIDs, because the backup may have
// caught an append that Dovecot then took back.
func (v *Survey) compareTexts(f *file) (changed bool, _ error) {
	for _, r := range f.Records {
		versions, err := v.versionsOf(f.id, r)
		if err != nil {
			return false, err
		}
		differs, err := differsFromAll(r, versions)
		if err != nil {
			return false, err
		}
		if _, known := v.originals[r.GUID()]; !known {
			v.originals[r.GUID()] = original{r, f}
		}
		changed = changed || differs
	}
	return changed, nil
}

// versionsOf returns the backup's records of a message in a file, or else its original. A purge copies a record to another file as it is, also
// with a changed text. A record of another size in another file is a new copy, such as an import makes.
func (v *Survey) versionsOf(id uint32, r dboxfile.Record) ([]dboxfile.Record, error) {
	if earlier := v.earlier[id]; r.Offset < earlier.Size && len(earlier.withGUID(r.GUID())) > 0 {
		return earlier.withGUID(r.GUID()), nil
	}
	if !v.Shown[r.GUID()] {
		first, known := v.originals[r.GUID()]
		if isRelated := known && (first.Size == r.Size || first.in.id == id); isRelated {
			return []dboxfile.Record{first.Record}, nil
		}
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
