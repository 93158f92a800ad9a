// Package accountlist caches the usage, the quotas and the growth of all accounts, and searches them.
package accountlist

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// Row is an account, or a domain with a quota. The mount point has the name ".".
type Row struct {
	Name account.Name
	quota.Usage
	IsDomain bool
	Grown    *int64 // since Survey.GrownSince; nil if it is unknown
	Domain   *Row   // the fullest domain that has a quota for this account, or nil

	key string // the name in lower case
}

// NewRow returns a row without growth and domain.
func NewRow(name account.Name, u quota.Usage) Row {
	return Row{Name: name, Usage: u, key: strings.ToLower(string(name))}
}

// HasQuota reports whether the row has a limit of its own.
func (r Row) HasQuota() bool { return r.Limit != quota.Amount{} }

// Percent is account.Percent.
func (r Row) Percent() int { return account.Percent(r.Usage) }

// DomainIsFuller reports whether the domain will refuse the account's mail before its own quota does.
func (r Row) DomainIsFuller() bool {
	return r.Domain != nil && (!r.HasQuota() || r.Domain.Percent() > r.Percent())
}

// Fullest is the account or its domain, whichever is fuller.
func (r Row) Fullest() Row {
	if r.DomainIsFuller() {
		return *r.Domain
	}
	return r
}

// Survey is the usage of all accounts at one time. It is immutable.
type Survey struct {
	Accounts   []Row // the largest first
	Domains    []Row // those with a quota
	Time       time.Time
	GrownSince time.Time // zero if the history is too short, or cannot be read

	byName map[account.Name]*Row // Domains
}

// NewSurvey takes over the rows, and links each account to its domain.
func NewSurvey(accounts, domains []Row) Survey {
	s := Survey{Accounts: accounts, Domains: domains, byName: map[account.Name]*Row{}}
	for i, d := range domains {
		s.byName[d.Name] = &domains[i]
	}
	for i, a := range accounts {
		accounts[i].Domain = s.DomainOf(a.Name)
	}
	return s
}

// DomainOf returns the fullest domain above an account, or nil.
func (s Survey) DomainOf(name account.Name) (found *Row) {
	for dir := string(name); dir != "." && dir != "/"; {
		dir = path.Dir(dir)
		if row := s.byName[account.Name(dir)]; row != nil && (found == nil || row.Percent() > found.Percent()) {
			found = row
		}
	}
	return found
}

// Only returns the survey of a store that has nothing but the selected accounts and domains.
func (s Survey) Only(selects func(path string) bool) Survey {
	filter := func(all []Row) (rows []Row) {
		for _, row := range all {
			if selects(string(row.Name)) {
				rows = append(rows, row)
			}
		}
		return rows
	}
	part := NewSurvey(filter(s.Accounts), filter(s.Domains))
	part.Time, part.GrownSince = s.Time, s.GrownSince
	return part
}

// baselineTimeout keeps unreachable monitors from delaying the list.
const baselineTimeout = 3 * time.Second

// Take surveys a store.
func Take(ctx context.Context, store account.Store, monitors monapi.Sender) (Survey, error) {
	mount, root := adminapi.Mount(store.Point), quota.Dir{Ino: objstore.VolumeRoot(objstore.RootVolume), Path: "/"}
	report, err := adminapi.Unpack(adminapi.Usage.Call(ctx, mount, adminapi.UsageRequest{Dir: root}))
	if err != nil {
		return Survey{}, err
	}
	limited, err := adminapi.Unpack(adminapi.ListQuotas.Call(ctx, mount, root))
	if err != nil {
		return Survey{}, err
	}
	before, since := baseline(ctx, monitors)
	exact := sync.OnceValue(func() map[objstore.Ino]account.Name { return exactNames(store) })
	accounts := make([]Row, len(report.Accounts))
	for i, e := range report.Accounts {
		name := account.Name(strings.TrimPrefix(e.Path, "/"))
		if strings.ContainsRune(e.Path, utf8.RuneError) && exact()[e.Ino] != "" {
			name = exact()[e.Ino]
		}
		accounts[i] = NewRow(name, e.Usage)
		if !since.IsZero() {
			accounts[i].Grown = new(int64(e.Used.Bytes - before[e.Ino.Volume()]))
		}
	}
	var domains []Row
	for _, e := range limited {
		if !e.IsAccount() {
			row := NewRow(account.Name(path.Clean("./"+e.Path)), e.Usage)
			row.IsDomain = true
			domains = append(domains, row)
		}
	}
	s := NewSurvey(accounts, domains)
	s.GrownSince = since
	return s, nil
}

// baseline returns the sizes of about a week ago, or the zero time if they are unknown.
func baseline(ctx context.Context, monitors monapi.Sender) (map[objstore.VolumeID]uint64, time.Time) {
	ctx, cancel := context.WithTimeout(ctx, baselineTimeout)
	defer cancel()
	packed, err := monapi.GrowthBaseline.Call(ctx, monitors, monapi.None{})
	if err != nil || packed == nil {
		return nil, time.Time{}
	}
	sizes, err := packed.Unpack()
	if err != nil {
		return nil, time.Time{}
	}
	return sizes, packed.Time
}

// exactNames maps inodes to the accounts whose names are not UTF-8. JSON replaces such bytes.
func exactNames(store account.Store) map[objstore.Ino]account.Name {
	names := map[objstore.Ino]account.Name{}
	for dirs := []string{""}; len(dirs) > 0; dirs = dirs[1:] {
		entries, _ := os.ReadDir(filepath.Join(store.Point, dirs[0])) // its accounts keep their inexact names
		for _, e := range entries {
			name := filepath.Join(dirs[0], e.Name())
			above := store.Layout.AboveAccounts(name)
			isExactAccount := !above && utf8.ValidString(name)
			if !e.IsDir() || isExactAccount {
				continue
			}
			if dir, err := store.FindAccount(account.Name(name)); err == nil {
				names[dir.Ino] = account.Name(name)
			} else if above {
				dirs = append(dirs, name)
			}
		}
	}
	return names
}
