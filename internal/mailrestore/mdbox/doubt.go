package mdbox

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/mailserver/doveadm"
)

// Doubtful returns the paths of the damaged and the lost files that may have had newer mail whose text is gone.
// It returns that of the directory if the map has lost more newer messages than the remains have.
func (v *Survey) Doubtful() (paths []string) {
	var names []string
	for _, id := range slices.Sorted(maps.Keys(v.earlier)) {
		if name, doubtful := v.doubtAbout(id); doubtful {
			names = append(names, name)
		}
	}
	for _, id := range v.vanished() {
		names = append(names, nameOf(id))
	}
	if len(names) == 0 && !v.remainsHaveAllGone() {
		names = []string{"."}
	}
	for _, name := range names {
		paths = append(paths, filepath.Join(v.Path, name))
	}
	return paths
}

func (v *Survey) doubtAbout(id uint32) (name string, doubtful bool) {
	if i := slices.IndexFunc(v.scanned, func(f *file) bool { return f.id == id && f.lost }); i >= 0 {
		return v.scanned[i].name, true
	}
	earlier := v.earlier[id]
	if len(v.remains[id]) == 0 {
		return earlier.name, !continues(v.usable[id], earlier)
	}
	oldest := v.remains[id][0] // the others are its copies
	return oldest.name, !oldest.preserved && !hasWholeNewerPart(oldest, earlier)
}

// MayBeSecondCopies takes the newer messages that the folders show. A rebuild of the indexes can double a delivery in progress, or
// show one that has crashed. After the loss of the map, it can connect the entry of a lost message to a newer one.
// Nothing tells such a copy from one that the user has made.
func (v *Survey) MayBeSecondCopies(arrived []doveadm.Row) (copies []doveadm.Row, _ error) {
	renumbered := v.index.Validity != v.Mapped.Validity
	if !renumbered && v.index.Rebuilds == v.Mapped.Rebuilds {
		return nil, nil
	}
	seen, attempts := map[doveadm.Row]bool{}, map[string]string{} // the first GUID of each delivery
	for _, m := range arrived {
		first, known := v.originals[m.GUID]
		if !known || v.Shown[m.GUID] {
			continue
		}
		delivery, err := first.Delivery()
		if err != nil {
			return nil, err
		}
		place := doveadm.Row{GUID: m.GUID}
		if !renumbered {
			place.FolderGUID = m.FolderGUID
		}
		attempts[delivery] = cmp.Or(attempts[delivery], m.GUID)
		if isRepeat := delivery != "" && attempts[delivery] != m.GUID; isRepeat || seen[place] {
			copies = append(copies, m)
		}
		seen[place] = true
	}
	return copies, nil
}

// HasReplacedMail reports whether a newer message is stored where a preserved version of its file has another one, which is
// no earlier attempt of its delivery. A script may have changed the GUID, or Dovecot may have salvaged a part under a new one.
func (v *Survey) HasReplacedMail(guid string) (bool, error) {
	first, known := v.originals[guid]
	if !known || v.Shown[guid] {
		return false, nil
	}
	overlaps := func(r dboxfile.Record) bool {
		return r.Offset < first.Offset+first.Size && first.Offset < r.Offset+r.Size
	}
	for _, f := range v.scanned[:slices.Index(v.scanned, first.in)] {
		if !f.preserved || f.id != first.in.id {
			continue
		}
		if i := slices.IndexFunc(f.Records, overlaps); i >= 0 {
			was, errWas := f.Records[i].Delivery()
			is, errIs := first.Delivery()
			if err := errors.Join(errWas, errIs); err != nil || is == "" || is != was {
				return err == nil, err
			}
		}
	}
	return false, nil
}

// vanished returns the files that Dovecot has created since the backup, and of which nothing is left. It numbers them in sequence.
func (v *Survey) vanished() (ids []uint32) {
	last := v.highestEarlierID()
	for _, id := range slices.Sorted(slices.Values(append(v.knownIDs(), v.index.HighestFile+1))) {
		for missing := last + 1; missing < id && id-last < idGap/2; missing++ { // a repair leaves a wider gap
			ids = append(ids, missing)
		}
		last = max(last, id)
	}
	return ids
}

// remainsHaveAllGone reports whether each newer message that has left the map can be one of the remains' records. That includes
// older messages that a purge or a repair has copied. A live message can only stand for a lower number than its present one:
// a repair or an import gives it a new number, but a purge does not.
func (v *Survey) remainsHaveAllGone() bool {
	numbers := map[string]uint32{}
	for _, p := range v.index.Places {
		if f := v.usable[p.File]; f != nil {
			r, _ := f.at(p)
			numbers[r.GUID()] = p.Number
		}
	}
	first := v.index.FirstAfter(v.Mapped)
	limits := []uint32{first}
	for id, files := range v.remains {
		for i, f := range files {
			for _, r := range f.Records {
				if len(v.earlier[id].withGUID(r.GUID())) == 0 && !laterVersionHas(files[i+1:], f, r.GUID()) {
					limits = append(limits, max(first, cmp.Or(numbers[r.GUID()], math.MaxUint32)))
				}
			}
		}
	}
	slices.Sort(limits)
	for i, limit := range limits {
		if v.index.GoneFrom(limit)-v.merged > len(limits[i+1:]) {
			return false
		}
	}
	return true
}

// laterVersionHas reports whether one of the later remains is a version of the same file, and has a message too.
func laterVersionHas(later []*file, f *file, guid string) bool {
	return slices.ContainsFunc(later, func(other *file) bool { return other.origin == f.origin && len(other.withGUID(guid)) > 0 })
}

// continues reports whether a live file, which may be nil, has grown from the backup's.
func continues(live, earlier *file) bool {
	return len(earlier.Records) == 0 || live != nil && len(live.withGUID(earlier.Records[0].GUID())) > 0
}

// hasWholeNewerPart reports whether only intact records follow the part that the backup has.
func hasWholeNewerPart(f, earlier *file) bool {
	if len(earlier.Records) == 0 || f.IsIntact() && f.Size >= earlier.Size {
		return f.IsIntact()
	}
	start := earlier.Size
	if last := f.withGUID(earlier.Records[len(earlier.Records)-1].GUID()); len(last) > 0 {
		start = last[0].Offset + last[0].Size
	}
	return f.IntactUntil(start) == f.Size
}
