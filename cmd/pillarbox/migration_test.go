package main

import (
	"strings"
	"testing"

	"pillarbox/internal/migration"
)

func TestAdviceAfterMovingBack(t *testing.T) {
	back := migration.Options{Src: "/var/vmail", Dst: "/mail", Back: true}
	const want = "Every account has moved back. Keep the store mounted until no mail server uses /mail: point the servers at /var/vmail,"
	if got := movedBackText(&migration.Report{}, back); !strings.HasPrefix(got, want) {
		t.Errorf("after all accounts: %q", got)
	}
	if got := movedBackText(&migration.Report{Remaining: []string{"ALT storage"}}, back); !strings.HasPrefix(got, "Some mail is not in /var/vmail;") {
		t.Errorf("with mail left: %q", got)
	}
	for _, opt := range []migration.Options{{}, {Back: true, DryRun: true}, {Back: true, Only: []string{"example.org"}}} {
		if got := movedBackText(&migration.Report{}, opt); got != "" {
			t.Errorf("%+v: %q", opt, got)
		}
	}
}
