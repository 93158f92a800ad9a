package mailimport

import (
	"fmt"
	"os"
	"path/filepath"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/plural"
)

// checkStrangers reports mail in a directory of the destination that no import has put there, as when
// the destination is an older copy of the source. Such mail is never removed.
func (r *run) checkStrangers(dir *entry) {
	if HasMaildirParts(dir.src) {
		r.checkMessages(dir)
	}
	if !r.opt.Delete {
		return
	}
	list, _ := os.ReadDir(r.dst(dir.rel)) // checkDir reports errors
	for _, d := range list {
		rel := filepath.Join(dir.rel, d.Name())
		if !r.isStranger(rel) || d.Name() == "lost+found" {
			continue
		}
		if isMail(r.dst(rel), d) {
			r.note(Notice{Kind: Warning, Path: r.dst(rel), Reason: "extra mail that the source does not have; it was kept, because this import has not created it"})
		}
	}
}

// isMail reports whether an entry is a directory with mail, or a message file of a dbox.
func isMail(path string, d os.DirEntry) bool {
	if d.IsDir() {
		return HoldsMail(path)
	}
	return maildir.IsDboxFile(path)
}

func (r *run) isStranger(rel string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.current[keyOf(rel)] && !r.j.has(rel) && !r.twins.paths[r.dst(rel)]
}

// checkMessages finds the strangers in a Maildir folder. One with the unique name of an imported
// message is a duplicate, which is a difference.
func (r *run) checkMessages(folder *entry) {
	imported := map[string]bool{}
	var strangers []string
	for _, part := range maildir.MessageParts {
		list, _ := os.ReadDir(r.dst(filepath.Join(folder.rel, part))) // checkDir reports errors
		for _, d := range list {
			if rel := filepath.Join(folder.rel, part, d.Name()); !r.isStranger(rel) {
				imported[uniqueName(rel)] = true
			} else if !d.IsDir() && maildir.IsMessage(part, d.Name()) {
				strangers = append(strangers, rel)
			}
		}
	}
	others := 0
	for _, rel := range strangers {
		if imported[uniqueName(rel)] {
			r.mismatch(r.dst(rel), "is an extra copy of an imported message; remove it, or import into an empty directory")
		} else {
			others++
		}
	}
	if others > 0 && r.opt.Delete {
		r.note(Notice{Kind: Warning, Path: r.dst(folder.rel), Reason: fmt.Sprintf("%s that the source does not have; if this is an older copy of the source, deleted mail is back",
			plural.Count(others, "extra message", "extra messages"))})
	}
}
