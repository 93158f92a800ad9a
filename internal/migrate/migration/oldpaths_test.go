package migration

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestOldPathsHaveFileAndLine(t *testing.T) {
	o := newSite(t)
	o = withDovecot(t, o, o.Src, "mail_location = maildir:~/Maildir", "")
	dir := filepath.Dir(o.Dovecots[0].Settings.File)
	shell(t, dir, `mkdir conf.d; printf 'mail_location = maildir:~/Maildir\n!include conf.d/*.conf\n' >dovecot.conf
		printf '%smail_home = %s/%%d/%%n\n' '#' `+o.Src+` '' `+o.Src+` | tee conf.d/home.conf conf.d/home.conf.old`)
	startConfigProcess(t)
	want := []string{"Dovecot: " + dir + "/conf.d/home.conf:2 has " + o.Src + "/%d/%n"}
	if got := run(t, o).OldPaths; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzPathsIn(f *testing.F) {
	for line, want := range map[string]string{
		"ann:{PLAIN}se/cret:5000:5000::/var/vmail/ann::userdb_mail=sdbox:~/mail:ALT=/alt": "/var/vmail/ann,/alt",
		"user_query = SELECT CONCAT('/var/vmail/', domain) AS home # was /old":            "/var/vmail/",
		"mail_path = /mail/%{user | domain}/x":                                            "/mail/%{user | domain}/x",
		"  #mail_home = /mail":                                                            "",
	} {
		if got := strings.Join(pathsIn(line), ","); got != want {
			f.Errorf("%q has %q, want %q", line, got, want)
		}
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		for _, path := range pathsIn(line) {
			if !strings.Contains(line, path) || !filepath.IsAbs(fixedPart(path)) {
				t.Errorf("%q has %q", line, path)
			}
		}
	})
}
