package doctor

import (
	"os"
	"strings"
	"testing"
)

func TestEximLDAProtection(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/guides/mail-servers.md")
	if err != nil {
		t.Fatal(err)
	}
	_, documented, _ := strings.Cut(string(manual), "\ndovecot_lda:\n")
	documented, _, _ = strings.Cut(strings.ReplaceAll(documented, "\\\n", ""), "```")
	const bare = "temp_errors = 75:73\ncommand = /usr/lib/dovecot/dovecot-lda"
	for name, c := range map[string]struct {
		chosen, transport string
		want              Status
	}{
		"the manual's":       {"t", documented, OK},
		"ignored statuses":   {"t", documented + "ignore_status", Problem},
		"only crashes":       {"t", documented + "temp_errors = 134:135:137:139", Problem},
		"all statuses":       {"t", documented + "temp_errors = *", OK},
		"default statuses":   {"t", documented + "temp_errors = 75:73", Problem},
		"a shell that execs": {"t", strings.Replace(documented, " || exit", "", 1), Problem},
		"a fixed status":     {"t", bare + " || exit 75\nuse_shell", OK},
		"no shell":           {"t", bare + "\nno_freeze_signal\ntemp_errors = *", Problem},
		"frozen":             {"t", bare + "\nfreeze_signal", OK},
		"the agent's alias":  {"t", "command = /usr/lib/dovecot/deliver", Problem},
		"chosen by a lookup": {"$address_data", bare, Problem},
		"unused":             {"other", bare, NotApplicable},
		"another agent":      {"t", "command = /usr/bin/maildrop", NotApplicable},
	} {
		var r Result
		for _, transport := range eximWith("transport = "+c.chosen, c.transport).ldaTransports() {
			transport.checkLDA(&r)
		}
		if got := r.status(); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
