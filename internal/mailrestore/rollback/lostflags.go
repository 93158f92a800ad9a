package rollback

import (
	"path/filepath"
	"slices"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/snapshot"
)

// LostFlags counts the Maildir messages that may lack some earlier keywords. The Source reverts the flags of a dbox.
func (r *Result) LostFlags() int {
	lost := map[string]bool{} // by identity, because a later step may have renamed a message
	for _, it := range slices.Concat(r.FromTrash, r.FromSnapshot.Restored) {
		if it.LostFlags && it.IsMessage() {
			lost[mailmerge.Identity(it.Name)] = true
		}
	}
	for _, c := range r.Changes {
		if c.Action == snapshot.Untagged {
			lost[mailmerge.Identity(filepath.Base(c.Path))] = true
		}
	}
	return len(lost)
}
