package merge

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

const (
	noteIntoTrash = "mail that was emptied from the IMAP folder Trash returns there, until the user empties it again; --to FOLDER puts Maildir messages elsewhere, " +
		"and 'pillarbox restore' from a backup returns it to its earlier folders"
	// NoteCopyInTrash says that a restore from a snapshot does not count the IMAP folder Trash.
	NoteCopyInTrash = "some of these messages are also in the IMAP folder Trash; those copies stay until the user empties it"
)

// Period selects entries by their deletion time. A zero time sets no limit.
type Period struct{ Since, Until time.Time }

// Includes takes a time of deletion in nanoseconds.
func (p Period) Includes(deleted int64) bool {
	at := time.Unix(0, deleted)
	return !at.Before(p.Since) && (p.Until.IsZero() || !at.After(p.Until))
}

// InLostSubfolder reports whether a directory belongs to a deleted Maildir++ subfolder of a path.
// Such a folder lies beside its parent.
func (d *Dir) InLostSubfolder(path string) bool {
	if extendsItsName := strings.HasPrefix(d.Path, path+"."); !extendsItsName || !isDottedFolder(path) {
		return false
	}
	for ; d != nil; d = d.Parent {
		if isSibling := filepath.Dir(d.Path) == filepath.Dir(path); isSibling {
			return d.IsMaildir() && (d.Removed() || d.Replaced)
		}
	}
	return false
}

// isDottedFolder reports whether a path can be a Maildir++ folder, and not a hidden Maildir.
func isDottedFolder(path string) bool {
	return filepath.Base(path)[0] == '.' && !mailmerge.IsMaildirName(path)
}

// Within reports whether a directory returns with a path.
func (d *Dir) Within(path string) bool {
	return mountpoint.Within(d.Path, path) || d.InLostSubfolder(path)
}

// Within reports whether a file returns with a path.
func (f *File) Within(path string) bool { return f.Path() == path || f.Dir.Within(path) }

// selection is the part of the trash that a restore asks for.
type selection struct {
	Period
	path    string
	shallow bool
	except  []string
	edits   time.Time
	only    func(*File) bool
}

func (r *Restore) selection() selection {
	return selection{r.Period, r.Path, r.Shallow, r.Except, r.OverwrittenSince, r.Only}
}

func (s selection) skips(d *Dir) bool {
	return slices.ContainsFunc(s.except, func(path string) bool { return mountpoint.Within(d.Path, path) })
}

func (s selection) hasFile(f *File) bool {
	if s.only != nil && !s.only(f) {
		return false
	}
	tooDeep := s.shallow && f.Item().Folder != s.path
	atPath := f.Within(s.path) && !tooDeep && !s.skips(f.Dir)
	if f.IsEarlierText && !s.edits.IsZero() {
		return atPath && f.Deleted >= s.edits.UnixNano()
	}
	return atPath && s.Includes(f.Deleted) && !f.IsControl()
}

func (s selection) hasDir(d *Dir) bool {
	atPath := d.Within(s.path) && !s.shallow && !s.skips(d)
	return atPath && s.only == nil && s.Includes(d.Deleted)
}

// Selected returns the entries of the trash that the options ask for.
func (r *Restore) Selected(t *Tree) (files []*File, dirs []*Dir) {
	for _, f := range t.Files {
		if r.selection().hasFile(f) && !r.leavesBehind(f) {
			files = append(files, f)
		}
	}
	files = withOldestTexts(files)
	if r.ForRollback { // it repairs overwritten dbox files itself
		files = withoutEdits(slices.DeleteFunc(files, func(f *File) bool { return f.IsEarlierText && !f.IsMessage() }))
	}
	if r.To.IsSet() {
		return files, nil
	}
	for _, d := range t.Dirs {
		if r.selection().hasDir(d) && !r.Refused[d.Path] {
			dirs = append(dirs, d)
		}
	}
	return files, dirs
}

// leavesBehind reports whether To or ForRollback keeps a selected file in the trash, or the account still has it.
func (r *Restore) leavesBehind(f *File) bool {
	if isMail := f.IsMessage() || f.HoldsMail(); r.To.IsSet() && !isMail {
		return true
	}
	if f.wasSalvaged(r.Live) {
		return true
	}
	return r.ForRollback && !f.IsEarlierText && f.wasReplaced(r.Live)
}

// wasSalvaged reports whether Dovecot has replaced a damaged dbox file by its readable parts, and kept it beside them.
func (f *File) wasSalvaged(live *Probe) bool {
	return f.Attr.Nlink > 0 && maildir.IsDboxFile(f.Path()) && live.Stat(f.Path()+dboxfile.BrokenSuffix).Ino == f.Ino
}

// withoutEdits keeps the oldest text of each message that was replaced several times, as by sed -i or sed -i.bak.
func withoutEdits(files []*File) []*File {
	type message struct {
		folder *Dir
		key    string
	}
	versions := map[message][]*File{} // also those with an extension
	for _, f := range files {
		if f.IsMessage() && mailmerge.IsDeliveryName(f.Name) {
			for _, key := range mailmerge.Keys(f.Name) {
				versions[message{f.Folder(), key}] = append(versions[message{f.Folder(), key}], f)
			}
		}
	}
	edits := map[*File]bool{}
	for m, group := range versions {
		if !slices.ContainsFunc(group, func(f *File) bool { return mailmerge.Keys(f.Name)[0] == m.key }) { // no file has that very name
			continue
		}
		oldest := firstCreated(group)
		for _, f := range group {
			if createdAs(f) != createdAs(oldest) {
				edits[f], oldest.HasEdits = true, true
			}
		}
	}
	return slices.DeleteFunc(files, func(f *File) bool { return edits[f] })
}

// createdAs returns the inode that has had a file's text. Unlike an mtime, no script can set its number.
func createdAs(f *File) objstore.Ino { return cmp.Or(f.Offer().EarlierTextOf, f.Ino) }

// firstCreated passes over a bad copy, because the text that has replaced it got a later inode.
func firstCreated(versions []*File) *File {
	replacements := mailmerge.Replacements{}
	for _, f := range versions {
		replacements.Add(f.Name, f.Attr)
	}
	good := slices.DeleteFunc(slices.Clone(versions), func(f *File) bool { return replacements.Has(f.Offer()) })
	if len(good) == 0 {
		good = versions
	}
	return slices.MinFunc(good, func(a, b *File) int { return cmp.Compare(createdAs(a), createdAs(b)) })
}

// wasReplaced reports whether a dbox folder that was never removed has another file of this name.
func (f *File) wasReplaced(live *Probe) bool { return !f.Dir.Removed() && f.conflicts(live) }

// WasEmptied reports whether the user has deleted mail from the IMAP folder Trash.
func (f *File) WasEmptied() bool {
	return f.InIMAPTrash && !f.WentWithTree()
}

func (p *Plan) noteReturnToTrash() {
	if !p.To.IsSet() && slices.ContainsFunc(p.mail(), func(j *job) bool { return j.WasEmptied() }) {
		p.Note(noteIntoTrash)
	}
}
