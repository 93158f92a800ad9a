package doctor

import (
	"strings"
	"testing"
)

func TestUserOf(t *testing.T) {
	for home, want := range map[string]string{
		"a.b": "a.b", "a/al": "al", "example.org/a/al": "al@example.org", "example.org/al@example.org": "al@example.org",
	} {
		if got := userOf(home); got != want {
			t.Errorf("%s belongs to %s, want %s", home, got, want)
		}
	}
}

func FuzzMailServerSettings(f *testing.F) {
	f.Add("mail_location = mbox:~/mail:INBOX=/var/mail/%u\nuserdb {\n  driver = sql\n}\n")
	f.Add("mailbox router:\ndriver = accept\n")
	f.Add("inline:{ a=b, c=d }, hash:/etc/users")
	f.Fuzz(func(t *testing.T, text string) {
		d, err := parseDovecot("# 2.3.19: /etc/dovecot/dovecot.conf\n" + text)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range d.withUser(text + "\n  mail : maildir:/mail/a\n").paths() {
			if p.name == "mail_location" && !p.inside("namespace") {
				t.Errorf("the userdb does not override %+v", p)
			}
		}
		names := postfixTables(text)
		for _, driver := range parseEximDrivers(text) {
			names = append(names, driver.name)
		}
		for _, name := range names {
			if name == "" || !strings.Contains(text, name) {
				t.Errorf("the name %q is not in the input", name)
			}
		}
	})
}
