package doctor

import (
	"maps"
	"slices"
	"strings"

	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/mailserver/postfix"
)

// tracedPerSource bounds the addresses from Postfix's tables, and those from the store. Each costs several programs.
const tracedPerSource = 10

// sample is an address to trace, or the name of a system user.
type sample struct {
	address string
	account string // its directory in the store, if known
	// listed is set for an entry of Postfix's tables. Other addresses are guessed from a directory, which may have no user.
	listed bool
}

// sampleMailboxes prefers entries that differ from the others in more than their address.
func sampleMailboxes(mailboxes []postfix.Mailbox) []sample {
	groups := map[string][]sample{}
	shapes := map[string]bool{}
	for _, box := range mailboxes {
		user, domain, _ := strings.Cut(box.Address, "@")
		if user == "" || domain == "" {
			continue
		}
		group, shape := "@"+domain, shapeOf(box.Path, user, domain)
		if !shapes[shape] {
			group, shapes[shape] = " "+shape, true // sorts before the domains
		}
		groups[group] = append(groups[group], sample{address: box.Address, listed: true})
	}
	return takeInTurn(groups)
}

// shapeOf blanks the names in a path that vary with the address.
func shapeOf(path, user, domain string) string {
	names := strings.Split(path, "/")
	for i, name := range names {
		if name == user || name == domain || name == user+"@"+domain || isHashDirectory(name) {
			names[i] = "*"
		}
	}
	return strings.Join(names, "/")
}

// sampleStore guesses the addresses of some accounts.
func (h *Host) sampleStore(r *Result) []sample {
	users, err := h.users()
	r.failed(err)
	groups := map[string][]sample{}
	for _, m := range h.mounts {
		accounts, err := m.accounts()
		r.failed(err)
		for _, account := range slices.Sorted(slices.Values(accounts)) {
			address := dovecot.GuessUser(strings.TrimPrefix(account, m.point+"/"))
			if i := slices.IndexFunc(users, func(u home) bool { return u.path == account }); i >= 0 {
				address = users[i].name
			}
			_, domain, _ := strings.Cut(address, "@")
			groups[domain] = append(groups[domain], sample{address: address, account: account})
		}
	}
	return takeInTurn(groups)
}

// takeInTurn takes the first sample of each group, then the second, and so on.
func takeInTurn(groups map[string][]sample) (list []sample) {
	keys := slices.Sorted(maps.Keys(groups))
	for turn := range tracedPerSource {
		for _, key := range keys {
			if turn < len(groups[key]) && len(list) < tracedPerSource {
				list = append(list, groups[key][turn])
			}
		}
	}
	return list
}
