package mon

import (
	"slices"
	"testing"

	"pillarbox/mon/healthcode"
	"pillarbox/mon/monapi"
)

func TestMailServerFaultsOfAllHosts(t *testing.T) {
	m := joinable(t)
	want := func(lines ...string) {
		t.Helper()
		st, err := m.Status(t.Context())
		must(t, err)
		var detail []string
		for _, c := range st.Checks {
			if c.Code == string(healthcode.MailServerUnsafe) {
				detail = c.Detail
			}
		}
		if !slices.Equal(detail, lines) {
			t.Errorf("got %q, want %q", detail, lines)
		}
	}
	report := func(host string, faults ...string) {
		must(t, monapi.MailServersReport.Send(t.Context(), m.Sender(), monapi.MailServerReport{Host: host, Faults: faults}))
	}
	report("mx1", "Postfix bounces mail")
	report("mx2", "no start order")
	report("mx3")
	want("mx1: Postfix bounces mail", "mx2: no start order")
	report("mx1")
	want("mx2: no start order")
}
