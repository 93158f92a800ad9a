package migration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The first account has all bytes, but only a quarter of the switches.
func TestProgressFollowsTheCountThatIsBehind(t *testing.T) {
	var got []string
	m := &migration{report: Report{Accounts: 4, Bytes: 10 << 20}}
	m.Progress = func(step string, done, total int64) { got = append(got, fmt.Sprintf("%s: %d%%", step, 100*done/total)) }
	m.advance(0, 1<<20)
	m.advance(0, 9<<20)
	m.advance(1, 0)
	want := []string{
		"moved 0 of 4 accounts, copied 1.0 MiB of 10 MiB: 10%",
		"moved 0 of 4 accounts, copied 10 MiB of 10 MiB: 25%",
		"moved 1 of 4 accounts, copied 10 MiB of 10 MiB: 50%",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProgressEndsWithAllAccounts(t *testing.T) {
	o := newSite(t)
	shell(t, o.Src, `head -c 1M /dev/zero >example.org/alice/Maildir/cur/large; mkdir -p example.org/bob/Maildir/{cur,new,tmp}`)
	var last string
	o.Progress = func(step string, _, _ int64) {
		if strings.HasPrefix(step, "moved ") {
			last = step
		}
	}
	wantMoved(t, o, 2)
	if want := "moved 2 of 2 accounts, copied 1.0 MiB of 1.0 MiB"; last != want {
		t.Errorf("the last progress is %q, want %q", last, want)
	}
}
