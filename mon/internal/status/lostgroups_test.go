package status

import "testing"

func TestClosedAccountsRaiseHealth(t *testing.T) {
	for want, report := range map[string]Report{
		"": {},
		HealthWarn + " lost accounts may await a restore": {ClosedUnknown: 1},
		HealthErr + " 4 lost accounts await a restore":    {Closed: 2, ClosedUnknown: 1},
	} {
		st, got := &Status{OSDs: []OSDStatus{{Report: &report}, {}, {Report: &report}}}, ""
		st.checkClosedAccounts()
		for _, c := range st.Checks {
			got += c.Severity + " " + c.Summary
		}
		if got != want {
			t.Errorf("health is %q, want %q", got, want)
		}
	}
}
