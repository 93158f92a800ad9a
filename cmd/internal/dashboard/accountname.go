package dashboard

import (
	"net/url"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/ops/accountlist"
)

// accountName is an account's path below the mount point, such as example.org/alice.
// The account need not exist.
type accountName string

// String is the name for display.
func (a accountName) String() string { return terminal.Quote(string(a)) }

// URL is the address of the account's page.
func (a accountName) URL() string { return a.Route("") }

// Route is the address of a page or a form of the account. Unlike a form field, a URL preserves every byte of the name.
func (a accountName) Route(path string) string {
	return "/account" + path + "?name=" + url.QueryEscape(string(a))
}

// accountRow is an account, or a domain with a quota.
type accountRow struct {
	accountlist.Row
	Name accountName
}

func newAccountRow(row accountlist.Row) accountRow { return accountRow{row, accountName(row.Name)} }

func newAccountRows(rows []accountlist.Row) (list []accountRow) {
	for _, row := range rows {
		list = append(list, newAccountRow(row))
	}
	return list
}

// Fill is the used part of the tighter limit, or nil without a quota.
func (a accountRow) Fill() *bar {
	if !a.HasQuota() {
		return nil
	}
	b := &bar{Percent: float64(a.Percent())}
	switch {
	case b.Percent >= 100:
		b.Tone = toneError
	case b.Percent >= 90:
		b.Tone = toneWarn
	}
	return b
}

// Fullest is the Fill of the account or of its domain, whichever is fuller.
func (a accountRow) Fullest() *bar { return newAccountRow(a.Row.Fullest()).Fill() }

// Domain is the fullest domain that has a quota for this account, or nil.
func (a accountRow) Domain() *accountRow {
	if a.Row.Domain == nil {
		return nil
	}
	return new(newAccountRow(*a.Row.Domain))
}
