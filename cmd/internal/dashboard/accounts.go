package dashboard

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"
)

type accountsPage struct {
	frame
	Query, Order string
	Rows         []accountRow
	Pager        pager
	Unlisted     accountName // the query, if it could be the name of a removed account

	Count    int
	Bytes    uint64
	AsOf     time.Time
	Updating bool
	Err      error
}

func (s *server) accounts(w http.ResponseWriter, r *http.Request) {
	all, updating := s.index.get(r.Context())
	page := &accountsPage{
		frame: s.frameOf(s.poller.current(time.Now()), "Accounts"),
		Query: strings.TrimSpace(r.FormValue("q")), Order: r.FormValue("order"),
		Count: len(all.rows), AsOf: all.time, Updating: updating, Err: all.err,
	}
	for _, a := range all.rows {
		page.Bytes += a.Used.Bytes
	}
	found := search(all.rows, page.Query, page.Order)
	page.Rows, page.Pager = paginate(found, r.URL)
	name, err := parseAccountName(page.Query, s.store.layout)
	if err == nil && !slices.ContainsFunc(found, func(a accountRow) bool { return a.Name == name }) {
		page.Unlisted = name
	}
	s.render(w, http.StatusOK, "accounts", page)
}

// search selects the accounts whose names contain every word of the query. An @ separates
// words too, so that alice@example.org finds example.org/alice. Rows come largest first.
func search(rows []accountRow, query, order string) (found []accountRow) {
	words := strings.Fields(strings.ReplaceAll(strings.ToLower(query), "@", " "))
	for _, a := range rows {
		if !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(a.key, word) }) &&
			(order != "quota" || a.Fill() != nil) {
			found = append(found, a)
		}
	}
	switch order {
	case "name":
		slices.SortFunc(found, func(a, b accountRow) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.Name, b.Name)) })
	case "trash":
		slices.SortStableFunc(found, func(a, b accountRow) int { return cmp.Compare(b.TrashBytes, a.TrashBytes) })
	case "quota":
		slices.SortFunc(found, func(a, b accountRow) int {
			return cmp.Or(cmp.Compare(b.Fill().Percent, a.Fill().Percent), cmp.Compare(a.Name, b.Name))
		})
	}
	return found
}
