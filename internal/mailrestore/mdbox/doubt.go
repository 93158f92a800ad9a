package mdbox

import (
	"cmp"
	"maps"
	"math"
	"path/filepath"
	"slices"

	"pillarbox/internal/mailserver/dboxfile"
)

// Doubtful returns the paths of the damaged and the lost files that may have had newer mail whose text is gone.
// It returns that of the directory if the map has lost more newer messages than the remains have.
func (v *Survey) Doubtful() (paths []string) {
	var names []string
	anyEdited := slices.ContainsFunc(v.scanned, func(f *file) bool { return f.edited })
	for _, id := range slices.Sorted(maps.Keys(v.earlier)) {
		if name, doubtful := v.doubtAbout(id, anyEdited); doubtful {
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

// doubtAbout trusts no newer text if a script has edited any file in place, or has left only its copy of this one,
// because such a text has no checksum.
func (v *Survey) doubtAbout(id uint32, anyEdited bool) (name string, doubtful bool) {
	earlier, live := v.earlier[id], v.usable[id]
	mayBeEdited := func(f *file) bool {
		if f == nil {
			return false
		}
		isCopy := f.attr.Ino != earlier.attr.Ino && f.IsCopy(f.attr.Atime)
		return (anyEdited || isCopy) && slices.ContainsFunc(f.Records, func(r dboxfile.Record) bool { return v.isNewer(f, r) })
	}
	if len(v.remains[id]) == 0 {
		return earlier.name, mayBeEdited(live) || !continues(live, earlier)
	}
	oldest := v.remains[id][0] // the others are its copies
	return oldest.name, mayBeEdited(oldest) || !hasWholeNewerPart(oldest, earlier)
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
		for _, f := range files {
			for _, r := range f.Records {
				if len(v.earlier[id].withGUID(r.GUID())) == 0 {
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
