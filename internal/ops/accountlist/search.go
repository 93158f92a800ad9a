package accountlist

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"pillarbox/internal/ops/account"
)

// Order sorts the result of a search. An unknown one keeps the order of the rows.
type Order string

// The orders.
const (
	BySize   Order = "size"
	ByName   Order = "name"
	ByTrash  Order = "trash"
	ByGrowth Order = "growth"
	ByQuota  Order = "quota" // leaves out the rows without one
)

// Query returns the words to search for. It shortens a path in an account, such as that of its Maildir, to the account.
func Query(store account.Store, text string) string {
	query := strings.Trim(strings.TrimPrefix(strings.TrimSpace(text), store.Point+"/"), "/")
	for dir := query; strings.Contains(dir, "/"); {
		dir = dir[:strings.LastIndexByte(dir, '/')]
		if store.Layout.AtAccountDepth(dir) {
			return dir
		}
	}
	return query
}

// Search selects the rows whose names contain every word of the query. The two parts
// of an address count separately, so that alice@example.org finds example.org/alice.
// In every order, the account with exactly this path or address leads.
func Search(rows []Row, query string, order Order) (found []Row) {
	words := strings.Fields(strings.ToLower(query))
	for _, a := range rows {
		lacksWord := slices.ContainsFunc(words, func(word string) bool { return !hasWord(a.key, word) })
		if !lacksWord && (order != ByQuota || a.Fullest().HasQuota()) {
			found = append(found, a)
		}
	}
	grown := func(r Row) int64 { return *cmp.Or(r.Grown, new(int64)) }
	switch order {
	case ByName:
		slices.SortFunc(found, func(a, b Row) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.Name, b.Name)) })
	case ByTrash:
		slices.SortStableFunc(found, func(a, b Row) int { return cmp.Compare(b.TrashBytes, a.TrashBytes) })
	case ByGrowth:
		slices.SortStableFunc(found, func(a, b Row) int { return cmp.Compare(grown(b), grown(a)) })
	case ByQuota:
		slices.SortFunc(found, func(a, b Row) int {
			return cmp.Or(cmp.Compare(account.Fill(b.Fullest().Usage), account.Fill(a.Fullest().Usage)), cmp.Compare(a.Name, b.Name))
		})
	}
	if i := Exactly(found, query); i > 0 {
		exact := found[i]
		copy(found[1:], found[:i])
		found[0] = exact
	}
	return found
}

// hasWord looks for the local part of an address only outside its domain.
func hasWord(key, word string) bool {
	local, domain, _ := strings.Cut(word, "@")
	before, after, hasDomain := strings.Cut(key, domain)
	return hasDomain && (strings.Contains(before, local) || strings.Contains(after, local))
}

// Exactly returns the index of the account that a path or an address names in any case, also in hashed homes, or -1.
func Exactly(rows []Row, query string) int {
	query = strings.ToLower(query)
	local, domain, isAddress := strings.Cut(query, "@")
	return slices.IndexFunc(rows, func(a Row) bool {
		top, _, _ := strings.Cut(a.key, "/")
		home := path.Base(a.key)
		hasAddress := home == query || top == domain && home == local
		return a.key == query || isAddress && hasAddress
	})
}
