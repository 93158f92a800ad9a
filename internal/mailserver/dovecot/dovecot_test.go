package dovecot

import (
	"fmt"
	"testing"
)

const header = "# 2.3.19: /etc/dovecot/dovecot.conf\n"

func TestGuessUser(t *testing.T) {
	for home, want := range map[string]string{
		"a.b": "a.b", "a/al": "al", "example.org/a/al": "al@example.org", "example.org/al@example.org": "al@example.org",
		"example.org/a/l/i/alice-2020.01.01.10.00.00": "alice@example.org", "0/example.org/1/bob": "bob@example.org", "al/Maildir": "al",
	} {
		if got := GuessUser(home); got != want {
			t.Errorf("%s belongs to %s, want %s", home, got, want)
		}
	}
}

func TestDirectoriesOfUsers(t *testing.T) {
	for settings, want := range map[string]string{
		"mail_location = mdbox:~/m:ALT=/alt/%d/%Ln:INDEX=/i/%1n/%u\nmail_attachment_dir = /att":                                 "[:/h/al/m ALT:/alt/x.org/al INDEX:/i/%1n/al@x.org attachments:/att home:/h/al]",
		"mail_path = /m/%{user | domain}/%{user | username}\nmail_alt_path = /alt/%{user}":                                      "[:/m/x.org/al ALT:/alt/al@x.org home:/h/al]",
		"namespace p {\nlocation = maildir:/public:LAYOUT=fs\n}\nplugin {\nsieve = file:/s/%{domain}/%{username};active=~/a\n}": "[:/public Sieve:/s/x.org/al home:/h/al]",
	} {
		d, err := Parse(header + settings + "\nuserdb {\ndriver = sql\n}\n")
		if err != nil {
			t.Fatal(err)
		}
		users := d.ParseUsers("userdb: al@x.org\n  uid : 5000\n  home      : /h/al/\n\nuserdb: bo\n  home : /h/bo\n")
		var got []string
		for _, p := range users[0].Directories {
			got = append(got, fmt.Sprint(p.Kind, ":", p.Path))
		}
		if fmt.Sprint(got) != want || len(users) != 2 {
			t.Errorf("%s: %d users, the first with %v; want %s", settings, len(users), got, want)
		}
		if !users[0].Uses("/h/al") || users[0].Uses("/h/bo") || users[0].Uses("/public") {
			t.Errorf("%s: the user has the wrong directories", settings)
		}
	}
}

func TestBlocksOfVersion24(t *testing.T) {
	d, err := Parse(`# 2.4.1-4 (7d8c0e5759): /etc/dovecot/dovecot.conf
mail_home = /home/%{user | username}
mail_path = %{home}/mail
protocols {
  imap = no
  lmtp = yes
}
mail_access_groups {
  a = yes
  b = yes
}
mail_ext_attachment {
  path = /att
}
userdb passwd {
}
`)
	if err != nil {
		t.Fatal(err)
	}
	if groups := d.Value("access_groups"); d.ServesLogins() || groups != "a b" {
		t.Errorf("serves logins: %v, with the groups %q", d.ServesLogins(), groups)
	}
	if dirs := d.Directories(); len(dirs) != 1 || dirs[0].Kind != Attachments || dirs[0].Path != "/att" {
		t.Errorf("the homes are in /etc/passwd, but the directories are %+v", dirs)
	}
}

func FuzzSettings(f *testing.F) {
	f.Add("mail_location = mbox:~/mail:INBOX=/var/mail/%u\nuserdb {\n  driver = sql\n}\n")
	f.Add("protocols {\nimap = yes\n}\nmail_ext_attachment {\npath = /a\n}\n")
	f.Add("userdb: a\n  home : /%{user | domain}\n")
	f.Fuzz(func(t *testing.T, text string) {
		d, err := Parse(header + text)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range d.WithUser(text + "\n  mail : maildir:/mail/a\n").Paths() {
			if p.Name == "mail_location" && !p.Inside("namespace") {
				t.Errorf("the userdb does not override %+v", p)
			}
		}
		for _, u := range d.ParseUsers(text) {
			for _, p := range u.Directories {
				if p.Fixed()[0] != '/' {
					t.Errorf("%q is relative", p.Path)
				}
			}
		}
	})
}
