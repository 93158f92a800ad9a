package dovecot

import (
	"reflect"
	"strings"
	"testing"
)

const (
	header23 = "# 2.3.19: /etc/dovecot/dovecot.conf\nmail_location = maildir:~/Maildir\n"
	header24 = "# 2.4.1: /etc/dovecot/dovecot.conf\nmail_driver = maildir\nmail_path = ~/Maildir\n"
)

func describe(t testing.TB, text string, fields ...Field) *Mailbox {
	t.Helper()
	d, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return d.Describe("al@x.org", append(fields, Field{"home", "/mail/al"}))
}

func TestWay(t *testing.T) {
	const location = header23 + "mail_location = maildir:~/Maildir:"
	for _, c := range []struct {
		settings string
		override Field
		want     string // Files, Doveadm or Refusal, for each Task
		names    string
	}{
		{settings: header23 + "mail_plugins = quota acl fts\nmaildir_very_dirty_syncs = yes", want: "FFFFF"},
		{settings: location + "INDEX=/var/index/%u:INBOX=~/Maildir:LAYOUT=Maildir++", want: "FFFFF"},
		{settings: header24 + "mail_inbox_path = .\nmail_plugins {\nquota = yes\nmail_crypt = no\n}", want: "FFFFF"},
		{settings: location + "LAYOUT=fs", want: "DFFFF"},
		{settings: location + "UTF-8", want: "DDFFF"},
		{settings: location + "LAYOUT=index", want: "DDDRF", names: "LAYOUT=index"},
		{settings: location + "INBOX=~/in", want: "DDDRF", names: "INBOX=~/in"},
		{settings: location + "NOVEL=1", want: "DDDRR", names: "NOVEL=1"},
		{settings: header24 + "mail_control_path = ~/c", want: "DDDRF", names: "mail_control_path"},
		{settings: header24 + "namespace own {\ninbox = yes\nmailbox_list_layout = index\n}", want: "DDDRF", names: "mailbox_list_layout"},
		{settings: header23 + "mail_plugins = novel", want: "DDDRR", names: "novel"},
		{settings: header23 + "mail_plugins = zlib mail_crypt", want: "DDFFF"},
		{settings: header23 + "mail_plugins = mailbox_alias", want: "DDFFF"},
		{settings: header23, override: Field{"mail", "mdbox:~/m"}, want: "DDFFF"},
		{settings: header23, override: Field{"mail", "sdbox:~/m:LAYOUT=index"}, want: "DDRRR", names: "LAYOUT=index"},
		{settings: header24, override: Field{"mail_plugins/mail_compress", "yes"}, want: "DDFFF"},
		{settings: header23 + "protocol lmtp {\nmail_plugins = mail_crypt\n}", want: "RRFFF", names: "mail_crypt"},
		{settings: header23 + "protocol imap {\nmail_location = mdbox:~/m\n}", want: "RRRRR", names: "protocol imap"},
	} {
		m, got := describe(t, c.settings, c.override), ""
		for task := range CopyFiles + 1 {
			way, err := m.Way(task)
			got += string("FDR"[way])
			if (err != nil) != (way == refused) || err != nil && !strings.Contains(err.Error(), c.names) {
				t.Errorf("%q: task %d has the error %v", c.settings, task, err)
			}
		}
		if got != c.want {
			t.Errorf("%q, %v: got %s, want %s", c.settings, c.override, got, c.want)
		}
	}
}

func TestStoppedOrEditedServerIsRefused(t *testing.T) {
	m := describe(t, header23+"mail_plugins = mail_crypt")
	m.Stopped = true
	if _, err := m.Way(AddMail); err == nil || !strings.Contains(err.Error(), "running Dovecot") {
		t.Errorf("stopped: got %v", err)
	}
	m = describe(t, header23)
	m.Edited = "/etc/dovecot/local.conf"
	if _, err := m.Way(AddMail); err == nil || !strings.Contains(err.Error(), m.Edited) {
		t.Errorf("edited: got %v", err)
	}
	m = describe(t, header23+"mail_plugins = mail_crypt")
	m.Edited = "/etc/dovecot/local.conf"
	if _, err := m.Way(ReturnMail); err == nil || !strings.Contains(err.Error(), m.Edited) {
		t.Errorf("a restore of encrypted mail: got %v", err)
	}
}

func TestRestoreNeedsTheSettingsThatIMAPHas(t *testing.T) {
	const onlyIMAP = "protocol imap {\nmail_plugins = mail_crypt\n}\n"
	for location, wantRefusal := range map[string]bool{"mdbox:~/m": true, "sdbox:~/m": true, "maildir:~/m:LAYOUT=index": true, "maildir:~/m": false} {
		settings := header23 + "mail_location = " + location + "\n"
		edited := describe(t, settings)
		edited.Edited = "/etc/dovecot/local.conf"
		for cause, m := range map[string]*Mailbox{edited.Edited: edited, "mail_crypt": describe(t, settings+onlyIMAP)} {
			_, err := m.Way(ReturnMail)
			if (err != nil) != wantRefusal || err != nil && !strings.Contains(err.Error(), cause) {
				t.Errorf("%s with %s: got %v, want a refusal: %t", location, cause, err, wantRefusal)
			}
		}
	}
}

func TestDescribeIsTheSameInBothVersions(t *testing.T) {
	const folders = "mailbox \"Sent Items\" {\nspecial_use = %s\nauto = subscribe\n}\nmailbox Sent {\nspecial_use = %s\n}\n"
	own := func(sent string) string {
		return "namespace inbox {\ninbox = yes\nprefix = INBOX/\nseparator = /\n" + strings.ReplaceAll(folders, "%s", sent) + "}\n"
	}
	want := Mailbox{
		User: "al@x.org", Home: "/mail/al", Format: "maildir", Layout: MaildirPlus, Root: "/mail/al/Maildir", Inbox: "/mail/al/in",
		UTF8: true, Prefix: "INBOX/", Separator: "/", Control: "/ctl/x.org/al", Sieve: []string{"/mail/al/sv"},
		Compressed: true, Encrypted: true, Decompresses: true, Decrypts: true,
		SpecialUse: map[string][]string{`\Sent`: {"INBOX/Sent Items", "INBOX/Sent"}},
		Shared:     []Namespace{{"public", "Public/", "/mail/public"}},
	}
	for _, text := range []string{
		header23 + own(`\Sent`) + `mail_location = maildir:~/Maildir:INBOX=~/in:UTF-8:CONTROL=/ctl/%d/%n
			mail_plugins = zlib mail_crypt
			namespace pub {
				type = public
				prefix = Public/
				location = maildir:/mail/public
			}
			plugin {
				zlib_save = lz4
				sieve = file:~/sv
			}`,
		header24 + own(`"\\Sent"`) + `mail_inbox_path = ~/in
			mailbox_list_utf8 = yes
			mail_control_path = /ctl/%{user | domain}/%{user | username}
			mail_compress_write_method = lz4
			mail_plugins {
				mail_compress = yes
				mail_crypt = yes
			}
			namespace pub {
				type = public
				prefix = Public/
				mail_path = /mail/public
			}
			sieve_script personal {
				path = ~/sv
			}`,
	} {
		got := *describe(t, text)
		want.Version, got.traits = got.Version, nil
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
	}
}

func FuzzDescribe(f *testing.F) {
	f.Add("namespace x {\ninbox = yes\nlocation = ::=\n}", "mail", "%")
	f.Fuzz(func(t *testing.T, text, name, value string) {
		m := describe(t, header23+text, Field{name, value})
		if _, err := m.Way(RollBack); err != nil && m.Why(RollBack) == "" {
			t.Errorf("the refusal %q names no setting", err)
		}
	})
}
