package mdbox

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailserver/dboxfile"
)

// isNewer reports whether a message was first stored, or first committed, after the backup.
func (v *Survey) isNewer(f *file, r dboxfile.Record) bool {
	return !v.Shown[r.GUID()] && len(v.earlier[f.id].withGUID(r.GUID())) == 0
}

// Doubtful returns the paths of the damaged and the lost files that may have had newer mail whose text is gone.
// It returns that of the directory if the map has lost more newer messages than the remains have.
func (v *Survey) Doubtful() (paths []string) {
	for _, id := range slices.Sorted(maps.Keys(v.earlier)) {
		earlier, remains := v.earlier[id], v.remains[id]
		if len(remains) == 0 && !continues(v.usable[id], earlier) {
			paths = append(paths, filepath.Join(v.Path, earlier.name))
		} else if len(remains) > 0 && !hasWholeNewerPart(remains[len(remains)-1], earlier) { // the others are copies of the oldest
			paths = append(paths, filepath.Join(v.Path, remains[len(remains)-1].name))
		}
	}
	if len(paths) == 0 && v.gone > v.newerInRemains() {
		return []string{v.Path}
	}
	return paths
}

// newerInRemains also counts older messages that a purge or a repair has copied, because the map may have numbered those again.
func (v *Survey) newerInRemains() (n int) {
	for id, files := range v.remains {
		for _, f := range files {
			for _, r := range f.Records {
				if len(v.earlier[id].withGUID(r.GUID())) == 0 {
					n++
				}
			}
		}
	}
	return n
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

// StageNewer adds the newer messages that no live folder shows to the copy of the backup, whose indexes must then be rebuilt.
// They were expunged, or Dovecot has dropped them from its indexes. Each gets its first folder if that still exists.
func (v *Survey) StageNewer(live map[string]bool) (guids map[string]bool, _ error) {
	guids = map[string]bool{}
	next := v.highestID()
	for name := range v.Earlier {
		id, _ := idOf(name)
		next = max(next, id)
	}
	for _, id := range slices.Sorted(maps.Keys(v.earlier)) {
		var records []dboxfile.Record
		for _, r := range v.newerIn(id) {
			if live[r.GUID()] || guids[r.GUID()] {
				continue
			} else if !v.hasFolder(r.Folder()) {
				r = r.InInbox()
			}
			guids[r.GUID()], records = true, append(records, r)
		}
		if next++; len(records) > 0 {
			if err := v.stage(nameOf(next), records); err != nil {
				return nil, err
			}
		}
	}
	return guids, nil
}

// newerIn leaves out a live file's records that the map lacks, because their deliveries may still succeed or be repeated.
func (v *Survey) newerIn(id uint32) (records []dboxfile.Record) {
	for _, f := range slices.Backward(v.remains[id]) {
		for _, r := range f.Records {
			if !f.expired && v.isNewer(f, r) {
				records = append(records, r)
			}
		}
	}
	if f := v.usable[id]; f != nil {
		for _, p := range v.places[id] {
			if r, _ := f.at(p); v.isNewer(f, r) {
				records = append(records, r)
			}
		}
	}
	return records
}

func (v *Survey) hasFolder(name string) bool {
	mails := filepath.Join(maildir.DboxFolders, name, maildir.DboxMails)
	_, err := v.Copy.Lstat(mails)
	return filepath.IsLocal(name) && (err == nil || merge.Exists(filepath.Dir(v.Path), mails))
}

// stage writes a file that the copy's owner can read. The directory keeps other users out.
func (v *Survey) stage(name string, records []dboxfile.Record) error {
	out, err := v.Copy.OpenFile(filepath.Join(maildir.MdboxStorage, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(dboxfile.Write(out, time.Now(), records), out.Chmod(0o666), out.Close())
}
