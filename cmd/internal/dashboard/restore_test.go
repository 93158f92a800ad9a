package dashboard

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"pillarbox/internal/mailrestore/merge"
)

func TestOnlyRefusedKeywordsOfferRestoreWithoutFlags(t *testing.T) {
	s := restoreStatus{sel: selection{account: "a/b", path: "Maildir/.Work"}, Failures: []merge.Item{{Cause: fs.ErrPermission}}}
	if url := s.WithoutFlagsURL(); url != "" {
		t.Errorf("another failure offers %s", url)
	}
	s.Failures = append(s.Failures, merge.Item{Cause: fmt.Errorf("refused; %w", merge.ErrUnnamedKeywords)})
	_, query, _ := strings.Cut(s.WithoutFlagsURL(), "?")
	want := selection{account: "a/b", path: "Maildir/.Work", withoutFlags: true}
	if got, err := parseSelection("a/b", query); got != want || err != nil {
		t.Errorf("the button restores %+v, want %+v: %v", got, want, err)
	}
}
