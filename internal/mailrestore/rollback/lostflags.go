package rollback

import (
	"context"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
)

// LostFlags counts the messages that may lack some earlier flags or keywords.
func (r *Result) LostFlags() int {
	lost := map[string]bool{} // a later step may have renamed a Maildir message
	for _, it := range slices.Concat(r.FromTrash, r.FromSnapshot.Restored) {
		switch {
		case !it.LostFlags || !it.IsMessage():
		case !maildir.IsDboxFile(it.Path):
			lost[mailmerge.Identity(it.Name)] = true
		case !r.revertsFlagsOf(it):
			lost[it.Path] = true
		}
	}
	for _, path := range r.flagless {
		lost[path] = true
	}
	for _, c := range r.Changes {
		if c.Action == snapshot.Untagged {
			lost[mailmerge.Identity(filepath.Base(c.Path))] = true
		}
	}
	return len(lost)
}

// revertsFlagsOf reports whether the Source gives an sdbox message the flags that it has in the snapshot.
func (r *Result) revertsFlagsOf(it merge.Item) bool {
	return r.Compared != nil && r.Compared.Has(it.Ino())
}

// findFlagless finds the repaired sdbox messages whose flags neither the snapshot nor the index has. It must precede a resync.
func (a *Account) findFlagless(ctx context.Context) (err error) {
	a.Result.flagless, err = a.Mount.WithoutIndexRecord(ctx, a.user, a.Snapshot.Rewind.RepairedNewer)
	return err
}
