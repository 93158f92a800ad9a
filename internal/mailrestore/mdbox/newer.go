package mdbox

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/onmount"
)

// isNewer reports whether a message was first stored, or first committed, after the backup.
func (v *Survey) isNewer(f *file, r dboxfile.Record) bool {
	return !v.Shown[r.GUID()] && len(v.earlier[f.id].withGUID(r.GUID())) == 0
}

// NewerSizes returns the sizes that IMAP must show for the newer messages, by GUID.
func (v *Survey) NewerSizes() map[string]int64 {
	sizes := map[string]int64{}
	for guid, r := range v.originals {
		if !v.Shown[guid] && r.VirtualSize() > 0 {
			sizes[guid] = r.VirtualSize()
		}
	}
	return sizes
}

// StageNewer adds the newer messages that no live folder shows to the copy of the backup, whose indexes must then be rebuilt.
// They were expunged, or Dovecot has dropped them from its indexes. Each gets its first folder if that still exists.
func (v *Survey) StageNewer(live map[string]bool) (guids map[string]bool, _ error) {
	repeats, err := v.repeats(live)
	if err != nil {
		return nil, err
	}
	guids, next := map[string]bool{}, v.highestID()
	for _, id := range slices.Sorted(maps.Keys(v.earlier)) {
		var records []dboxfile.Record
		for _, r := range v.newerIn(id) {
			if live[r.GUID()] || guids[r.GUID()] || repeats[r.GUID()] {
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

// repeats returns the GUIDs of the further attempts of one delivery. A crash between the append and
// the commit leaves a record, and the MTA then delivers the message again.
func (v *Survey) repeats(live map[string]bool) (guids map[string]bool, _ error) {
	var shown, missing []dboxfile.Record
	for _, id := range slices.Sorted(maps.Keys(v.earlier)) {
		for _, r := range v.newerIn(id) {
			if live[r.GUID()] {
				shown = append(shown, r)
			} else {
				missing = append(missing, r)
			}
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	guids, first := map[string]bool{}, map[string]string{} // the GUID of each delivery
	for _, r := range slices.Concat(shown, missing) {
		delivery, err := r.Delivery()
		if err != nil {
			return nil, err
		} else if delivery != "" {
			first[delivery] = cmp.Or(first[delivery], r.GUID())
			guids[r.GUID()] = first[delivery] != r.GUID()
		}
	}
	return guids, nil
}

// newerIn leaves out a live file's records that the map lacks, because their deliveries may still succeed or be repeated.
// If the map has lost no message, a record that only a preserved version has was never committed.
func (v *Survey) newerIn(id uint32) (records []dboxfile.Record) {
	mapIsWhole := v.index.Validity == v.Mapped.Validity && v.index.GoneFrom(v.Mapped.Next) == 0
	for _, f := range v.remains[id] {
		if f.expired || f.preserved && mapIsWhole {
			continue
		}
		for _, r := range f.Records {
			if v.isNewer(f, r) {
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
	return filepath.IsLocal(name) && (err == nil || onmount.Exists(filepath.Dir(v.Path), mails))
}

// stage writes a file that the copy's owner can read. The directory keeps other users out.
func (v *Survey) stage(name string, records []dboxfile.Record) error {
	out, err := v.Copy.OpenFile(filepath.Join(maildir.MdboxStorage, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(dboxfile.Write(out, time.Now(), records), out.Chmod(0o666), out.Close())
}
