package dovecot

import (
	"slices"
	"testing"
)

func TestUserNames(t *testing.T) {
	for account, want := range map[string]string{
		"/mail/example.org/bob":                           "bob@example.org",
		"/mail/bob@example.org":                           "bob@example.org",
		"/mail/bob":                                       "bob",
		"/mail/example.org/b/o/bob":                       "bob@example.org",
		"/mail/example.org/b/o/b/bob-2021.03.04.05.06.07": "bob@example.org",
	} {
		if got := UserNames(account); !slices.Contains(got, want) {
			t.Errorf("%s: got %q, want %q among them", account, got, want)
		}
	}
}

func TestGuessUserWithoutADot(t *testing.T) {
	for home, want := range map[string]string{"intranet/bob": "bob@intranet", "3f/bob": "bob", "bob": "bob", "bob/Maildir": "bob"} {
		if got := GuessUser(home); got != want {
			t.Errorf("%s: got %q, want %q", home, got, want)
		}
	}
}
