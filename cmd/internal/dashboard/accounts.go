package dashboard

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/accountlist"
	"pillarbox/objstore"
)

// maxDomains is how many domains the page lists, unless it is asked for all.
const maxDomains = 10

type accountsPage struct {
	frame
	Query, Order string
	Rows         []accountRow
	Pager        pager

	Domains       []accountRow // the fullest ones that match
	MoreDomains   int
	AllDomainsURL string

	Hidden   accountName // the account that the query names, if it exists and the list lacks it
	Unlisted accountName // the query, if it could be the name of a removed account

	Count      int
	Bytes      uint64
	AsOf       time.Time
	GrownSince time.Time
	Updating   bool
	Err        error
}

func (s *server) accounts(w http.ResponseWriter, r *http.Request, c desk.Caller) {
	all, err := c.Accounts(r.Context())
	if err != nil {
		s.refuse(w, c, err)
		return
	}
	page := &accountsPage{
		frame: s.frameOf(c, s.poller.current(time.Now()), "Accounts"),
		Query: strings.TrimSpace(r.FormValue("q")), Order: r.FormValue("order"),
		Count: len(all.Accounts), AsOf: all.Time, GrownSince: all.GrownSince, Updating: all.Updating, Err: all.Err,
	}
	for _, a := range all.Accounts {
		page.Bytes += a.Used.Bytes
	}
	query := accountlist.Query(s.desk.Store, page.Query)
	domains := accountlist.Search(all.Domains, query, accountlist.ByQuota)
	if len(domains) > maxDomains && r.FormValue("domains") != "all" {
		page.MoreDomains, page.AllDomainsURL, domains = len(domains)-maxDomains, "/accounts?domains=all&"+r.URL.Query().Encode(), domains[:maxDomains]
	}
	found := accountlist.Search(all.Accounts, query, accountlist.Order(page.Order))
	rows, pager := paginate(found, r.URL)
	page.Domains, page.Rows, page.Pager = newAccountRows(domains), newAccountRows(rows), pager
	if accountlist.Exactly(found, query) < 0 {
		s.explainAbsence(r, c, page, all.Accounts, query)
	}
	s.render(w, http.StatusOK, "accounts", page)
}

// explainAbsence calls an account removed only after it has looked, because the list may be filtered or old.
func (s *server) explainAbsence(r *http.Request, c desk.Caller, page *accountsPage, all []accountlist.Row, query string) {
	if i := accountlist.Exactly(all, query); i >= 0 {
		page.Hidden = accountName(all[i].Name)
		return
	}
	if local, domain, isAddress := strings.Cut(query, "@"); isAddress && s.desk.Store.CheckDepth(account.Name(query)) != nil {
		query = domain + "/" + local
	}
	if s.desk.Store.CheckDepth(account.Name(query)) != nil || !c.May(access.ViewUsage, query) {
		return
	}
	switch _, err := c.Usage(r.Context(), query); {
	case err == nil:
		page.Hidden = accountName(query)
	case errors.Is(err, objstore.NotFound) && c.May(access.ViewMail):
		page.Unlisted = accountName(query)
	}
}
