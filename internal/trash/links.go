package trash

import (
	"slices"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailmerge"
	"pillarbox/objstore"
)

// links has the entries of each message file, newest first. Mail servers copy and move messages with hard links.
type links struct {
	entries map[objstore.Ino][]*file
	renamed map[string]string // leads from a Maildir name to another name of the same message
}

func (l *links) add(f *file) {
	if !maildir.IsMessagePath(f.path()) {
		return
	}
	if l.entries == nil {
		l.entries, l.renamed = map[objstore.Ino][]*file{}, map[string]string{}
	}
	l.entries[f.Ino] = append(l.entries[f.Ino], f)
	if name, newest := l.identity(f.Name), l.identity(l.entries[f.Ino][0].Name); f.isMessage() && name != newest {
		l.renamed[name] = newest
	}
}

// identity is the same for all Maildir names of a message.
func (l *links) identity(name string) string {
	for name = mailmerge.Identity(name); l.renamed[name] != ""; {
		name = l.renamed[name]
	}
	return name
}

// around returns the other entries of a message file.
func (l *links) around(f *file) (newer, older []*file) {
	all := l.entries[f.Ino]
	i := slices.Index(all, f)
	return all[:max(i, 0)], all[i+1:]
}

// markMoves finds the entries that may come from a move just before their folder's removal, and makes them
// count as expunged. Once a file has an entry, the leader adds one for each move, however fast.
// Received has the last change of the directories with a file's live links.
func (t *tree) markMoves(received map[objstore.Ino]int64) {
	for _, f := range t.files {
		newer, older := t.links.around(f)
		if !f.wentWithDir || len(older) == 0 || !f.folder().mayHaveChanged(f.Deleted) {
			continue
		}
		if len(f.folder().control) == 0 && older[0].wentWithTree() { // nothing points to a mail server
			continue
		}
		f.wentWithDir = time.Duration(f.Deleted-received[f.Ino]) > removalPause
		for _, target := range newer {
			if target.folder().mayHaveChanged(f.Deleted) {
				f.wentWithDir = false
				// If it was a copy after all, the one that returns must not be in Trash.
				target.wentWithDir = target.wentWithDir && !isTrashFolder(t.top.path, target.folder().path)
			}
		}
	}
}

// mayHaveChanged reports whether a mail server can have changed a folder at some time, judging by its indexes.
func (d *directory) mayHaveChanged(at int64) bool {
	return len(d.control) == 0 || slices.ContainsFunc(d.control, func(f *file) bool { return time.Duration(at-f.Attr.Mtime) <= removalPause })
}

// belongsToDeletedFolder reports whether an expunged message stayed in another folder until that was deleted.
func (t *tree) belongsToDeletedFolder(f *file) bool {
	newer, _ := t.links.around(f)
	return !f.wentWithDir && slices.ContainsFunc(newer, func(link *file) bool { return link.wentWithDir && !t.wasEmptied(link) })
}

// otherNames returns the entries that slow moves of a message have left, and that a later restore
// would not connect with its copy: they have another Maildir name, or the copy is in Trash.
func (t *tree) otherNames(f *file) (others []*file) {
	for _, link := range t.links.entries[f.Ino] {
		isCopy := link.wentWithDir
		if link.Deleted > f.Deleted {
			isCopy = f.wentWithDir || link.wentWithDir && !t.wasEmptied(link)
		}
		renamed := f.isMessage() && mailmerge.Identity(link.Name) != mailmerge.Identity(f.Name)
		unconnected := renamed || isTrashFolder(t.top.path, f.folder().path)
		if link != f && !isCopy && unconnected {
			others = append(others, link)
		}
	}
	return others
}
