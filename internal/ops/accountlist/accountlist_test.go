package accountlist

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/ops/account"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// manyAccounts are in the order of a survey. Every tenth has a quota.
func manyAccounts() []Row {
	rows := make([]Row, 100_000)
	for i := range rows {
		u := quota.Usage{Used: quota.Amount{Bytes: uint64(len(rows) - i)}}
		if i%10 == 0 {
			u.Limit.Bytes = u.Used.Bytes + uint64(len(rows)-i)*uint64(len(rows)-i)
		}
		rows[i] = NewRow(account.Name(fmt.Sprintf("domain%d.example/User%d", i%100, i)), u)
	}
	return rows
}

func TestSearch(t *testing.T) {
	rows := manyAccounts()
	for _, c := range []struct {
		query string
		order Order
		total int
		first account.Name
	}{
		{"", "", 100_000, "domain0.example/User0"},
		{"", ByQuota, 10_000, "domain90.example/User99990"},
		{"domain7.", ByName, 1000, "domain7.example/User10007"},
		{"USER99999@domain99.example", "", 1, "domain99.example/User99999"},
		{"nobody", "", 0, ""},
		{"x@domain99.example", "", 0, ""},
	} {
		if found := Search(rows, c.query, c.order); len(found) != c.total || c.total > 0 && found[0].Name != c.first {
			t.Errorf("%+v: got %d rows, starting with %v", c, len(found), found[:min(1, len(found))])
		}
	}
}

func TestQueryStopsAtTheAccount(t *testing.T) {
	store := account.Store{Point: "/mail", Layout: objstore.AccountLayout{Depth: 2, HashedHomes: true}}
	for text, want := range map[string]string{
		"/mail/example.org/alice/Maildir": "example.org/alice", "example.org/a/l/alice/Maildir/.Sent/": "example.org/a/l/alice",
		" example.org/ ": "example.org", "alice@example.org": "alice@example.org", "//": "",
	} {
		if got := Query(store, text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
}

func TestPartOfASurveyHasNoOtherQuotas(t *testing.T) {
	full := quota.Usage{Used: quota.Amount{Bytes: 9}, Limit: quota.Amount{Bytes: 9}}
	all := NewSurvey([]Row{NewRow("a.example/x", quota.Usage{}), NewRow("b.example/y", quota.Usage{})}, []Row{NewRow(".", full), NewRow("b.example", full)})
	part := all.Only(func(path string) bool { return strings.HasPrefix(path, "a.example") })
	if len(part.Accounts) != 1 || len(part.Domains) != 0 || part.Accounts[0].Domain != nil || all.Accounts[0].Domain == nil {
		t.Errorf("the part is %+v of %+v", part, all)
	}
}

func BenchmarkSearch(b *testing.B) {
	rows := manyAccounts()
	for _, order := range []Order{BySize, ByName, ByQuota} {
		b.Run(string(order), func(b *testing.B) {
			for b.Loop() {
				Search(rows, "user", order)
			}
		})
	}
}

func TestSlowSurveyDoesNotBlockSearches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		surveys := 0
		x := &Index{Go: func(fn func(context.Context)) { go fn(t.Context()) }, Take: func(context.Context) (Survey, error) {
			time.Sleep(4 * time.Second)
			surveys++
			return Survey{Accounts: make([]Row, surveys)}, nil
		}}
		expect := func(after time.Duration, rows int, wantUpdating bool) {
			t.Helper()
			time.Sleep(after)
			if s := x.Get(t.Context()); len(s.Accounts) != rows || s.Updating != wantUpdating {
				t.Errorf("survey %d, updating %v; want survey %d, updating %v", len(s.Accounts), s.Updating, rows, wantUpdating)
			}
		}
		expect(0, 0, true)
		expect(time.Minute, 1, false)
		expect(2*time.Minute, 1, true)
		x.Invalidate() // during the survey, which may have missed the change
		expect(time.Minute, 2, true)
		expect(time.Minute, 3, false)
	})
}

func TestOrderByTrash(t *testing.T) {
	loop := NewRow("example.net/tickets", quota.Usage{Uncounted: quota.Uncounted{TrashBytes: 1}})
	if found := Search([]Row{NewRow("example.org/alice", quota.Usage{}), loop}, "", "trash"); found[0] != loop {
		t.Errorf("the order is %v", found)
	}
}

func TestExactNameLeads(t *testing.T) {
	var rows []Row
	for _, name := range []account.Name{"example.org/malice", "sub.example.org/alice", "example.org/alice2", "example.org/Alice", "example.org/b/o/bobby", "example.org/b/o/bob"} {
		rows = append(rows, NewRow(name, quota.Usage{}))
	}
	for query, want := range map[string]account.Name{"alice@example.org": "example.org/Alice", "example.org/alice": "example.org/Alice", "bob@example.org": "example.org/b/o/bob"} {
		if found := Search(rows, query, ""); found[0].Name != want || len(found) < 2 || found[1].Name == want {
			t.Errorf("%s: got %v, want %s first", query, found, want)
		}
	}
}
