package e2e

import (
	"os"
	"strings"
	"testing"
)

// sample is a configuration of docs/guides/mail-servers.md, with this site's mount in
// place of /mail: the code block below a line that ends in the title and a colon.
func (s *site) sample(t *testing.T, title string) string {
	t.Helper()
	return s.sampleOf(t, "mail-servers.md", title)
}

// sampleOf is sample for any guide.
func (s *site) sampleOf(t *testing.T, guide, title string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/guides/" + guide)
	ok(t, "reading the samples", err)
	_, behind, found := strings.Cut(string(page), title+":\n")
	if !found {
		t.Fatalf("%s has no sample %q", guide, title)
	}
	text, isCode := strings.CutPrefix(behind, "\n```\n")
	text, _, ended := strings.Cut(text, "```")
	if !isCode || !ended {
		t.Fatalf("%s has no code block after %q", guide, title)
	}
	return strings.ReplaceAll(text, "/mail", s.mail)
}
