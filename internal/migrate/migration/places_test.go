package migration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/internal/mailserver/dovecot"
)

// withDovecot gives a site a Dovecot that has no users, and whose homes are in a directory.
func withDovecot(t *testing.T, o Options, homes, setting, dir string) Options {
	t.Helper()
	bin := t.TempDir()
	must(t, os.WriteFile(bin+"/doveadm", []byte("#!/bin/sh\nexit 67\n"), 0o700))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	must(t, os.WriteFile(bin+"/dovecot.conf", nil, 0o600))
	startConfigProcess(t)
	settings, err := dovecot.Parse(fmt.Sprintf("# 2.3.19 (1): %s/dovecot.conf\nmail_home = %s/%%d/%%n\n%s\n", bin, homes, strings.ReplaceAll(setting, "DIR", dir)))
	must(t, err)
	o.Dovecots = []*dovecot.Server{{PID: os.Getpid(), Settings: settings}}
	return o
}

const publicNamespace = "namespace public {\nlocation = maildir:DIR\n}"

func TestRepointedDirectoryStillRemains(t *testing.T) {
	for _, c := range []struct {
		setting string
		only    []string // of the run before the change
	}{
		{publicNamespace, nil},
		{publicNamespace, []string{alice}},
		{"namespace archive {\nlocation = maildir:DIR/%u\n}", nil},
		{"mail_attachment_dir = DIR", nil},
		{"mail_location = mdbox:~/mdbox:ALT=DIR/%u", nil},
	} {
		o, old := newSite(t), t.TempDir()+"/public"
		shell(t, "/", maildirs+"box "+old+"/{.News,.Announcements}")
		before := withDovecot(t, o, o.Src, c.setting, old)
		before.Only = c.only
		run(t, before)

		after := withDovecot(t, o, o.Dst, c.setting, o.Dst+"/public")
		wantRemaining := func(o Options, text string) {
			t.Helper()
			if r := run(t, o); r.Retire != Needed || len(r.Remaining) != 1 || !strings.HasPrefix(r.Remaining[0], old+text) {
				t.Errorf("%q: want %q to remain: %+v", c.setting, text, r)
			}
		}
		wantRemaining(after, " has 2 mail files")
		wantRemaining(withDovecot(t, o, o.Dst, "", ""), " has 2 mail files")
		shell(t, o.Dst, maildirs+"box public/.Later; cp -a "+old+"/.News public; mv public/.News/new/1 public/.News/cur/1:2,S")
		wantRemaining(after, " has 1 mail file")
		shell(t, o.Dst, "cp -a "+old+"/.Announcements public")
		if r := run(t, after); r.Retire != Retirable {
			t.Errorf("%q: after the copy: %+v", c.setting, r)
		}
	}
}

func TestNamespaceRepointedBeforeTheFirstRun(t *testing.T) {
	o := newSite(t)
	o = withDovecot(t, o, o.Dst, publicNamespace, o.Dst+"/public")
	shell(t, o.Dst, "mkdir -p public/{cur,new,tmp}; echo 3 >public/dovecot-uidlist")
	if r := run(t, o); r.Retire != Needed || len(r.Remaining) != 1 || !strings.Contains(r.Remaining[0], "namespace public") {
		t.Errorf("without mail: %+v", r)
	}
	shell(t, o.Dst, "echo mail >public/new/1")
	if r := run(t, o); r.Retire != AfterRepointing || !strings.Contains(fmt.Sprint(r.Notices), "namespace public") {
		t.Errorf("with new mail: %+v", r)
	}
	if o.Force = true; run(t, o).Retire != Retirable {
		t.Error("--force does not confirm the namespace")
	}
}

func TestMovedNamespaceIsRetirable(t *testing.T) {
	o, old := newSite(t), t.TempDir()+"/public"
	shell(t, o.Src, maildirs+"box "+old+"/.News")
	before := withDovecot(t, o, o.Src, publicNamespace, old)
	run(t, before)
	shell(t, o.Src, "ln -s "+old+" .")
	run(t, before)
	shell(t, o.Dst, "rm public/.News/new/1")
	if r := run(t, withDovecot(t, o, o.Dst, publicNamespace, o.Dst+"/public")); r.Retire != Retirable {
		t.Errorf("%+v", r)
	}
}

func TestUnmovedCountsOnlyMail(t *testing.T) {
	for name, want := range map[string]int{"dovecot": 1, "dovecot-users": 1, "dovecot-uidlist": 0, "courierimapuiddb": 0, ":list": 0, "postlist.glass": 0} {
		old := t.TempDir()
		if err := os.WriteFile(filepath.Join(old, name), []byte("From a"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := countUnmoved(t.Context(), old, nil); err != nil || got != want {
			t.Errorf("%s counts as %d mail files, want %d: %v", name, got, want, err)
		}
	}
}
