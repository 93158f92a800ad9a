package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// manyAccounts are in the order of a survey. Every tenth has a quota.
func manyAccounts() []accountRow {
	rows := make([]accountRow, 100_000)
	for i := range rows {
		u := quota.Usage{Used: quota.Amount{Bytes: uint64(len(rows) - i)}}
		if i%10 == 0 {
			u.Limit.Bytes = u.Used.Bytes + uint64(len(rows)-i)*uint64(len(rows)-i)
		}
		rows[i] = newAccountRow(accountName(fmt.Sprintf("domain%d.example/User%d", i%100, i)), u)
	}
	return rows
}

func TestSearch(t *testing.T) {
	rows := manyAccounts()
	for _, c := range []struct {
		query, order, page string
		total, shown       int
		first              accountName
	}{
		{"", "", "", 100_000, pageSize, "domain0.example/User0"},
		{"", "", "2", 100_000, pageSize, "domain50.example/User50"},
		{"", "", "99999999999999999999", 100_000, pageSize, "domain50.example/User99950"},
		{"", "quota", "-1", 10_000, pageSize, "domain90.example/User99990"},
		{"domain7.", "name", "", 1000, pageSize, "domain7.example/User10007"},
		{"USER99999@domain99.example", "", "", 1, 1, "domain99.example/User99999"},
		{"nobody", "", "3", 0, 0, ""},
	} {
		page, p := paginate(search(rows, c.query, c.order), &url.URL{RawQuery: "page=" + c.page})
		if p.Total != uint64(c.total) || len(page) != c.shown || c.shown > 0 && page[0].Name != c.first {
			t.Errorf("%+v: got %+v, starting with %v", c, p, page[:min(1, len(page))])
		}
	}
}

func BenchmarkSearch(b *testing.B) {
	rows := manyAccounts()
	for _, order := range []string{"size", "name", "quota"} {
		b.Run(order, func(b *testing.B) {
			for b.Loop() {
				search(rows, "user", order)
			}
		})
	}
}

func TestSlowSurveyDoesNotBlockSearches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		surveys := 0
		x := &accountIndex{work: &background{ctx: t.Context()}, survey: func(context.Context) ([]accountRow, error) {
			time.Sleep(4 * time.Second)
			surveys++
			return make([]accountRow, surveys), nil
		}}
		expect := func(after time.Duration, rows int, wantUpdating bool) {
			t.Helper()
			time.Sleep(after)
			if s, updating := x.get(t.Context()); len(s.rows) != rows || updating != wantUpdating {
				t.Errorf("survey %d, updating %v; want survey %d, updating %v", len(s.rows), updating, rows, wantUpdating)
			}
		}
		expect(0, 0, true)
		expect(time.Minute, 1, false)
		expect(2*time.Minute, 1, true)
		x.invalidate() // during the survey, which may have missed the change
		expect(time.Minute, 2, true)
		expect(time.Minute, 3, false)
	})
}

func FuzzAccountName(f *testing.F) {
	for _, s := range []string{"example.org/alice", "../etc", "/a", "a/", "a/b/c", "a/\x00", "a/\xff&\n"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		name, err := parseAccountName(s, objstore.AccountLayout{Depth: 2})
		if err != nil {
			return
		}
		link, err := url.Parse(name.URL())
		if filepath.Dir(filepath.Dir("/mail/"+s)) != "/mail" || filepath.Clean(s) != s || err != nil || link.Query().Get("name") != s {
			t.Errorf("accepted %q, with the link %s: %v", s, name.URL(), err)
		}
	})
}

func FuzzSelection(f *testing.F) {
	f.Add("Maildir/.A&B;\xff", true, int64(1772366400123456789))
	f.Fuzz(func(t *testing.T, path string, shallow bool, until int64) {
		_, _ = parseSelection("a/b", path) // must not panic
		want := selection{"a/b", path, shallow, merge.Period{Until: time.Unix(0, until).UTC()}, until%2 == 0}
		_, query, _ := strings.Cut(want.url(), "?")
		if got, err := parseSelection("a/b", query); got != want || err != nil {
			t.Errorf("got %+v, want %+v: %v", got, want, err)
		}
	})
}

// Saving the form unchanged must keep the quota.
func FuzzQuotaForm(f *testing.F) {
	for _, n := range []uint64{0, 1, 5 << 30, 5e9, 1<<30 + 1, 1025 << 20} {
		f.Add(n, "1,5 GB")
	}
	f.Fuzz(func(t *testing.T, n uint64, text string) {
		_, _ = quotaForm{Size: text, Files: text}.parse() // must not panic
		n %= 1 << 53
		if got, err := (quotaForm{Size: exactSize(n)}).parse(); got.Bytes != n || err != nil {
			t.Errorf("%d was shown as %q and read as %d: %v", n, exactSize(n), got.Bytes, err)
		}
	})
}

func TestOrderByTrash(t *testing.T) {
	loop := newAccountRow("example.net/tickets", quota.Usage{Uncounted: quota.Uncounted{TrashBytes: 1}})
	if found := search([]accountRow{newAccountRow("example.org/alice", quota.Usage{}), loop}, "", "trash"); found[0] != loop {
		t.Errorf("the order is %v", found)
	}
}

func TestExactNameLeads(t *testing.T) {
	var rows []accountRow
	for _, name := range []accountName{"example.org/malice", "sub.example.org/alice", "example.org/alice2", "example.org/Alice", "example.org/b/o/bobby", "example.org/b/o/bob"} {
		rows = append(rows, newAccountRow(name, quota.Usage{}))
	}
	for query, want := range map[string]accountName{"alice@example.org": "example.org/Alice", "example.org/alice": "example.org/Alice", "bob@example.org": "example.org/b/o/bob"} {
		if found := search(rows, query, ""); found[0].Name != want || len(found) < 2 || found[1].Name == want {
			t.Errorf("%s: got %v, want %s first", query, found, want)
		}
	}
}
