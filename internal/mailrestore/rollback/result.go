package rollback

import (
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
)

// Result is the outcome of an account's rollback, or the plan of a dry run. The Source reports its own work.
type Result struct {
	FromTrash     []merge.Item         // the mail that has returned
	LeftInTrash   []merge.Item         // the entries that have failed
	Compared      *snapshot.Comparison // nil if the rollback has ended earlier
	FromSnapshot  merge.Restored
	Changes       []snapshot.Change
	OwnersChanged bool

	flagless []string // see findFlagless
}

func (r *Result) add(c snapshot.Change) { r.Changes = append(r.Changes, c) }

// countReturnedOnce lists a returned message at its final path, and not also as moved or flagged.
func (r *Result) countReturnedOnce() {
	returned := map[string]*merge.Item{}
	for _, items := range [][]merge.Item{r.FromTrash, r.FromSnapshot.Restored} {
		for i, it := range items {
			returned[it.Path] = &items[i]
		}
	}
	r.Changes = slices.DeleteFunc(r.Changes, func(c snapshot.Change) bool {
		it := returned[c.Path]
		if it == nil || c.Action != snapshot.Moved && c.Action != snapshot.Flagged {
			return false
		}
		it.Path, it.Folder = c.To, filepath.Dir(filepath.Dir(c.To))
		return true
	})
}

// markReturned follows countReturnedOnce.
func (r *Result) markReturned() {
	returned := map[string]bool{}
	for _, it := range r.FromTrash {
		returned[it.Path] = true
	}
	for i, c := range r.Changes {
		if c.Action == snapshot.Kept && returned[c.Path] {
			r.Changes[i].Returned = true
		}
	}
}

// markNewPaths takes a probe of the account that a dry run has left unchanged.
func (r *Result) markNewPaths(live *merge.Probe) {
	for i, c := range r.Changes {
		r.Changes[i].NewPath = c.Action == snapshot.Kept && !live.Exists(c.Path, ".") && live.Err() == nil
	}
}

// planReturnedDboxMail is for a dry run, in which Dovecot does not see the files from the trash. It counts the older ones as missing.
func (r *Result) planReturnedDboxMail(c *snapshot.Comparison) {
	r.FromTrash = slices.DeleteFunc(r.FromTrash, func(it merge.Item) bool { return maildir.IsDboxFile(it.Path) && c.Has(it.Ino()) })
	for _, it := range r.FromTrash {
		if maildir.IsDboxFile(it.Path) {
			r.add(snapshot.Change{Action: snapshot.Kept, Path: it.Path})
		}
	}
}
