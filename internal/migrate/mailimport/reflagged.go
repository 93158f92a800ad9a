package mailimport

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/migrate/uncached"
)

// reflagged finds the messages whose flags have changed since an earlier run, in the source or in the destination.
type reflagged struct {
	mu      sync.Mutex
	folders map[string]map[string][]string // the rel of a folder's messages, by unique name
}

// forget makes the next search list each folder again.
func (f *reflagged) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.folders = nil
}

// namesakes returns the destination's messages that have the folder and the unique name of rel.
func (r *run) namesakes(rel string) []string {
	f, folder := &r.reflagged, filepath.Dir(filepath.Dir(rel))
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.folders == nil {
		f.folders = map[string]map[string][]string{}
	}
	if f.folders[folder] == nil {
		names := map[string][]string{}
		for _, part := range maildir.MessageParts {
			list, _ := os.ReadDir(r.dst(filepath.Join(folder, part))) // a missing folder has no messages
			for _, d := range list {
				unique := uniqueName(d.Name())
				names[unique] = append(names[unique], filepath.Join(folder, part, d.Name()))
			}
		}
		f.folders[folder] = names
	}
	return f.folders[folder][uniqueName(rel)]
}

// presentName returns the path that a converted message has now, or "". Its unique name includes a hash of its contents.
// A name that the journal knows does not count: then the source's flags have changed, and --delete removes that file.
func (r *run) presentName(it *item) string {
	if !it.converted {
		return ""
	}
	for _, rel := range r.namesakes(it.rel) {
		if !r.j.has(rel) {
			return r.dst(rel)
		}
	}
	return ""
}

// formerName returns the rel of the copy of a Maildir message whose flags have changed in the source, or "".
func (r *run) formerName(e *entry) string {
	var st unix.Stat_t
	if !r.j.resumed || e.kind != fileKind && e.kind != linkKind || folderOfMessage(r.dst(e.rel)) == "" || unix.Lstat(r.dst(e.rel), &st) == nil {
		return ""
	}
	rec, _ := r.j.file(e.rel)
	for _, old := range r.namesakes(e.rel) {
		inSource := filepath.Join(filepath.Dir(filepath.Dir(e.src)), filepath.Base(filepath.Dir(old)), filepath.Base(old))
		switch {
		case r.j.has(e.rel) && rec.durable && !r.j.has(old): // only the destination's flags have changed
		case uncached.Lstat(inSource, &st) == nil: // another message
		case unix.Lstat(r.dst(old), &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG && st.Size == e.st.Size && mtimeOf(&st) == mtimeOf(&e.st):
			return old
		}
	}
	return ""
}

// followFlags gives the earlier copy of a message its new name. The caller then compares the contents.
func (r *run) followFlags(e *entry) error {
	it := &item{rel: e.rel}
	if err := r.twins.moveIntoPlace(it); err != nil || r.twins.has(it) {
		return err
	}
	old := r.formerName(e)
	if old == "" {
		return nil
	}
	if err := os.Rename(r.dst(old), r.dst(e.rel)); err != nil {
		return fmt.Errorf("change the flags of an imported message: %w", err)
	}
	r.j.touch(filepath.Dir(r.dst(e.rel)))
	return r.j.add('F', old, filepath.Dir(r.dst(old)), removedSize, 0, 0)
}

// checkReflagged compares the contents of an item that is missing at its own path.
func (r *run) checkReflagged(it *item, b *buffers) error {
	var st unix.Stat_t
	now := r.presentName(it)
	if now != "" && unix.Lstat(now, &st) != nil { // its flags have changed again
		r.reflagged.forget()
		now = r.presentName(it)
	}
	if now == "" || unix.Lstat(now, &st) != nil {
		r.mismatch(r.dst(it.rel), "is missing")
		return nil
	}
	equal, err := it.equals(now, &st, b, true)
	if err == nil && !equal {
		r.mismatch(now, "differs from "+it.from)
	}
	return at("compare", now, err)
}
