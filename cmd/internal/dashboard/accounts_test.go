package dashboard

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"pillarbox/internal/mailrestore/merge"
)

func FuzzSelection(f *testing.F) {
	f.Add("Maildir/.A&B;\xff", true, int64(1772366400123456789))
	f.Fuzz(func(t *testing.T, path string, shallow bool, until int64) {
		_, _ = parseSelection("a/b", path) // must not panic
		want := selection{"a/b", path, shallow, merge.Period{Until: time.Unix(0, until).UTC()}}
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

func TestPaginate(t *testing.T) {
	list := make([]int, 2*pageSize+1)
	for page, first := range map[string]uint64{"": 1, "-1": 1, "2": pageSize + 1, "99999999999999999999": 2*pageSize + 1} {
		if _, p := paginate(list, &url.URL{RawQuery: "page=" + page}); p.First != first || p.Total != uint64(len(list)) {
			t.Errorf("page %q is %+v", page, p)
		}
	}
}
