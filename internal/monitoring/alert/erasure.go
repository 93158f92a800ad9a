package alert

import (
	"fmt"
	"strings"
	"time"

	"pillarbox/internal/core/grace"
	"pillarbox/internal/core/terminal"
	"pillarbox/objstore"
)

// erasureNotice returns the one message about the erasures that were requested since a recipient's last one.
// An erasure is no problem, so it changes no health, and has no reminder and no recovery.
func (r *Recipient) erasureNotice(v view) (_ delivery, due bool) {
	d := delivery{message: message{Event: eventErasure, Host: v.host, Time: v.time}, to: r.To}
	var text strings.Builder
	for _, e := range v.erasures {
		if e.Time.UnixNano() > r.Erasure {
			d.erasure = max(d.erasure, e.Time.UnixNano())
			fmt.Fprintf(&text, "  erasure %s at %s\n", terminal.Escape(e.ID), e.Time.Format(time.RFC3339))
		}
	}
	advice := "No backup location is waiting to delete the mail: the site has no backups, or the erasure is completed or cancelled.\n"
	for _, s := range v.pending {
		if s.Kind == objstore.RetentionErasure {
			fmt.Fprintf(&text, "  %s\n", grace.Describe(s))
			advice = "Until the backups lose the mail, you can run `pillarbox erase cancel --id ID MOUNTPOINT`, and restore the accounts.\n"
		}
	}
	d.setSubject("someone has erased accounts")
	d.Text = "Someone has run `pillarbox erase`, which deletes accounts from the store at once:\n\n" + text.String() +
		"\nIf that was intended, no action is needed. `pillarbox audit ls` shows who has asked, and the outcome.\n" + advice
	return d, d.erasure != 0
}

// mergeErasures keeps the notices that another copy of the state has recorded.
func (s *State) mergeErasures(other State) {
	for _, theirs := range other.Recipients {
		if r := s.recipient(theirs.To); r != nil {
			r.Erasure = max(r.Erasure, theirs.Erasure)
		}
	}
}
