package offsite

import (
	"slices"
	"time"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/mon/healthcode"
	"pillarbox/mon/internal/status"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// NotePlaintext raises the check for accounts that should be encrypted, and are not yet. The
// clients count them at different times, so it takes the report with the most.
func (m *Service) NotePlaintext(st *monapi.Status, clients ...monapi.ClientInfo) {
	left, master := mostPlaintext(clients, m.Now())
	var detail []string
	note := func(n int, text string) {
		if n > 0 {
			detail = append(detail, plural.Count(n, "account", "accounts")+": "+text)
		}
	}
	if left.Keyless > 0 {
		note(left.Keyless, "no key yet, so new mail is unencrypted too")
		unready := monapi.UnreadyForEncryption(clients, terminal.Escape(master), nil)
		if len(unready) == 0 {
			unready = []string{"if this lasts, upgrade the programs that 'pillarbox upgrade' lists"}
		}
		detail = append(detail, unready...)
	}
	note(left.Converting, "the earlier mail is being converted")
	note(left.Held, "under a hold; run 'pillarbox key convert' with an admin's credentials")
	note(left.Failed, "the conversion has failed; see the log of a mount or gateway")
	switch waiting := postponing(clients); {
	case waiting != nil:
		lacking := monapi.LackingKey(clients, terminal.Escape(waiting.Next()), nil)
		status.Raise(st, healthcode.MailUnencrypted, "encryption is not on yet, because a host lacks the key", append(lacking, detail...))
	case len(detail) > 0:
		status.Raise(st, healthcode.MailUnencrypted, plural.Count(left.Accounts(), "account has", "accounts have")+" unencrypted mail", detail)
	case left.Unknown:
		status.Raise(st, healthcode.MailUnencrypted, "it is not known yet whether all accounts are encrypted", []string{"the accounts are being counted"})
	}
}

// postponing returns the keys of a mount that waits to turn encryption on, or nil.
func postponing(clients []monapi.ClientInfo) *objstore.KeyState {
	for _, c := range clients {
		if c.Connected && c.Keys != nil && c.Keys.Postponed {
			return c.Keys
		}
	}
	return nil
}

// lastCountTime is how long the count of a mount that is down stays valid. The others have counted by then.
const lastCountTime = 3 * time.Minute

// mostPlaintext also returns the active master key. The count is unknown until one client has it.
func mostPlaintext(clients []monapi.ClientInfo, now time.Time) (most objstore.Plaintext, master string) {
	counting := slices.DeleteFunc(slices.Clone(clients), func(c monapi.ClientInfo) bool {
		current := c.Connected || c.AwayMount(clients) && now.Sub(c.LastContact) < lastCountTime
		return !current || c.AtStandby || c.Keys == nil || c.Keys.Plaintext == nil
	})
	for i, c := range counting {
		if left := *c.Keys.Plaintext; i == 0 || most.Unknown || left.Accounts() > most.Accounts() {
			most, master = left, c.Keys.Active
		}
	}
	return most, master
}
