//go:build beside

package e2e

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// counters returns the series of a metric by the value of their only label, or "" without one.
func counters(t *testing.T, addr, name string) map[string]float64 {
	t.Helper()
	return countersVia(t, http.DefaultClient, addr, name)
}

func countersVia(t *testing.T, client *http.Client, addr, name string) map[string]float64 {
	t.Helper()
	text := getPage(t, client, "http://"+addr+"/metrics")
	series := map[string]float64{}
	for _, m := range regexp.MustCompile(`(?m)^`+name+`(?:\{\w+="(\w+)"\})? (\S+)$`).FindAllStringSubmatch(text, -1) {
		value, err := strconv.ParseFloat(m[2], 64)
		ok(t, "parsing "+m[0], err)
		series[m[1]] = value
	}
	if len(series) == 0 {
		t.Fatalf("the metrics lack %s:\n%s", name, text)
	}
	return series
}

func getPage(t *testing.T, client *http.Client, url string) string {
	t.Helper()
	res, err := client.Get(url)
	ok(t, "requesting "+url, err)
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	ok(t, "reading "+url, err)
	return string(text)
}

// TestMailRequests counts the FUSE requests of a Dovecot delivery on a single-node store.
func TestMailRequests(t *testing.T) {
	const metric = "pillarbox_mount_op_seconds_count"
	set, addr := loadMail(t, 0), harness.FreePort(t)
	s := newSite(t, "--metrics", addr)
	for i := range loadUsers {
		s.account(t, "load.test", fmt.Sprint("user", i), vmailID)
	}
	d := &server{where: "one host", dovecot: startDovecot(t, s)}
	inject(t, d.lmtp, "LHLO", lmtpConns, set[:20*loadUsers], loadUser)
	d.clients(t, set, 0, loadUser) // Dovecot then updates its cache file at each delivery
	before := counters(t, addr, metric)
	inject(t, d.lmtp, "LHLO", lmtpConns, roundOf(set, 1, *loadMessages), loadUser)
	after := counters(t, addr, metric)

	var table strings.Builder
	total := 0.0
	for _, op := range slices.Sorted(maps.Keys(after)) {
		if n := (after[op] - before[op]) / float64(*loadMessages); n > 0 {
			fmt.Fprintf(&table, "%-12s %6.2f\n", op, n)
			total += n
		}
	}
	t.Logf("FUSE requests per delivery\n%s%-12s %6.2f", &table, "total", total)
	d.checkLog(t)
}
