package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestImportOfSiteFitsDovecot gives each user other settings, through the userdb alone.
func TestImportOfSiteFitsDovecot(t *testing.T) {
	const (
		text   = "Subject: plain\n\ntext\n"
		inbox  = "Maildir/cur/1700000000.a:2,S"
		work   = "Maildir/.Work/cur/1700000001.b:2,Sa"
		hidden = "the user would not see it"
		guid   = "Maildir/0123456789abcdef0123456789abcdef"
	)
	plain := []string{inbox, text, work, text + "more\n", "Maildir/.Work/dovecot-keywords", "0 Tax\n"}
	users := map[string]struct {
		overrides string
		files     []string
		refusal   string
	}{
		"plain":      {"", plain, ""},
		"nested":     {"userdb_mail=maildir:~/Maildir:LAYOUT=fs", plain, hidden},
		"fromnested": {"", []string{inbox, text, "Maildir/Work/cur/1700000001.b:2,", text}, hidden},
		"index":      {"userdb_mail=maildir:~/Maildir:LAYOUT=index", plain, hidden},
		"nolist":     {"userdb_mail=maildir:~/Maildir:LAYOUT=index", []string{guid + "/cur/1700000001.b:2,", text}, "dovecot.list.index.log"},
		"mdbox":      {"userdb_mail=mdbox:~/Maildir", plain, hidden},
		"inbox":      {"userdb_mail=maildir:~/Maildir:INBOX=~/in", plain, hidden},
		"root":       {"userdb_mail=maildir:~/mail", plain, hidden},
		"account":    {"userdb_mail=maildir:~/../other/Maildir", plain, hidden},
		"utf8":       {"userdb_mail=maildir:~/Maildir:UTF-8", []string{"Maildir/.Entw&APw-rfe/cur/1700000001.b:2,", text}, hidden},
		"control":    {"userdb_mail=maildir:~/Maildir:CONTROL=~/control", plain, "control/.Work/dovecot-keywords"},
		"unlisted":   {"userdb_mail=maildir:~/Maildir:DIRNAME=mails", plain, "DIRNAME=mails"},
		"crypt":      {"userdb_mail_plugins=mail_crypt", plain, "it is not encrypted"},
		"nocrypt":    {"", []string{inbox, "CRYPTED\x03\x07"}, "does not load mail_crypt"},
		"nozlib":     {"", []string{inbox, "Dovecot-LZ4\r*"}, "it is compressed"},
		"owner":      {"userdb_uid=5001", plain, "as user 5001"},
	}
	s := newSite(t)
	ok(t, "chown", os.Chown(s.mail, vmailID, vmailID))
	var userdb strings.Builder
	for name, u := range users {
		fmt.Fprintf(&userdb, "%s@example.org::%d:%[2]d::%s/example.org/%[1]s::%[4]s\n", name, vmailID, s.mail, u.overrides)
	}
	s.dovecotUserdb = fmt.Sprintf("userdb {\n  driver = passwd-file\n  args = %s\n}\n", write(t, s.base+"/users", userdb.String(), 0o644))
	d := startDovecot(t, s)
	for name, u := range users {
		src := s.base + "/old-" + name
		putFiles(t, src+"/"+name, u.files...)
		must(t, 0, "sh", "-ec", `for cur in $(find "$0" -name cur); do mkdir "$cur/../new" "$cur/../tmp"; done; chown -R $1:$1 "$0"`, src, fmt.Sprint(vmailID))
		wantOutput(t, u.refusal != "", u.refusal, "import", "--dovecot-conf", d.conf, "--state", src+".journal", src, s.mail+"/example.org")
		if copied := exists(s.mail + "/example.org/" + name); copied != (u.refusal == "") {
			t.Errorf("%s: the account exists: %v", name, copied)
		}
	}
	if found := d.doveadm(t, "search", "-u", "plain@example.org", "mailbox", "Work", "keyword", "Tax"); found == "" {
		t.Error("Dovecot does not show the copied folder with its keyword")
	}
	nested := layoutUser{d, "plain@example.org", s.mail + "/example.org/plain"}
	src := putFiles(t, s.base+"/one", "cur/1700000002.c:2,", text+"c\n", "Old/cur/1700000003.d:2,", text+"d\n")
	nested.importInto(t, true, "would not show the mail of 1 folder", src, nested.home+"/Maildir")
}

// TestImportOfEncryptedSite copies the old disk of a site with mail_crypt, first while Dovecot has another key.
func TestImportOfEncryptedSite(t *testing.T) {
	harness.Long(t)
	version24 := storageSetup{name: "2.4", v24: true, encrypted: true, account: usualAccount, root: "Maildir", sieve: "TOP/example.org/NAME/sieve/main.sieve",
		settings: personalFolders(".", "subscribe", usualFolders...) + `
mail_driver = maildir
mail_path = ~/Maildir
mail_plugins {
  mail_crypt = yes
  mail_compress = yes
}
crypt_global_public_key_file = LOCAL/public.pem
crypt_global_private_key main {
  crypt_private_key_file = LOCAL/private.pem
}
`}
	for _, setup := range append(slices.Clone(storageSetups), version24) {
		if !setup.encrypted {
			continue
		}
		t.Run(setup.name, func(t *testing.T) {
			u := &setupUser{setupSite: startSetupSite(t, setup), t: t, name: "import"}
			u.fill()
			before, key := u.view(), u.local+"/private.pem"
			ok(t, "replacing the key", os.Rename(key, key+".right"))
			must(t, 0, "openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", key)
			u.useStore(t)
			args := []string{"import", "--dovecot-conf", u.dovecot.conf, u.old + "/example.org", u.store.mail + "/example.org"}
			if out, err := u.try(args...); err == nil || !strings.Contains(out, "Dovecot cannot read it") || exists(u.accountDir()) {
				t.Fatalf("%v, want a refusal that creates nothing:\n%s", err, out)
			}
			ok(t, "returning the key", os.Rename(key+".right", key))
			must(t, 0, append(slices.Clone(u.enter), "/usr/bin/doveadm", "-c", u.dovecot.conf, "reload")...)
			if out, err := u.try(args...); err != nil {
				t.Fatalf("%v:\n%s", err, out)
			}
			u.wantMail("after the import", before)
		})
	}
}

// TestImportOfXzSite has a format that Dovecot 2.3 reads, and 2.4 does not.
func TestImportOfXzSite(t *testing.T) {
	harness.Long(t)
	for _, setup := range []storageSetup{
		{name: "2.3", settings: "mail_location = maildir:~/Maildir\nmail_plugins = zlib\n"},
		{name: "2.4", v24: true, settings: "mail_driver = maildir\nmail_path = ~/Maildir\nmail_plugins {\nmail_compress = yes\n}\n"},
	} {
		t.Run(setup.name, func(t *testing.T) {
			setup.account, setup.root, setup.settings = usualAccount, "Maildir", personalFolders(".", "subscribe", usualFolders...)+setup.settings
			u := &setupUser{setupSite: startSetupSite(t, setup), t: t, name: "import"}
			u.fill()
			for i, program := range []string{"gzip", "xz"} {
				must(t, u.uid, "sh", "-c", `printf 'Subject: old\n\ntext\n' | $0 >"$1"`, program, fmt.Sprintf("%s/Maildir/cur/170000000%d.old:2,", u.accountDir(), i))
			}
			u.useStore(t)
			out, err := u.try("import", "--dovecot-conf", u.dovecot.conf, u.old+"/example.org", u.store.mail+"/example.org")
			if refused := err != nil; refused != setup.v24 || refused != strings.Contains(out, "compressed with xz, and this Dovecot does not read") || strings.Contains(out, "gzip") {
				t.Errorf("%v:\n%s", err, out)
			}
			ok(t, "stopping Dovecot", u.dovecot.master.Stop())
			out, err = u.try("import", "--dovecot-conf", u.dovecot.conf, u.old+"/example.org", u.store.mail+"/example.org")
			if want := map[bool]string{true: "compressed with xz", false: "no running Dovecot has read"}[setup.v24]; (err != nil) != setup.v24 || !strings.Contains(out, want) {
				t.Errorf("with a stopped Dovecot: %v, want %q:\n%s", err, want, out)
			}
		})
	}
}
