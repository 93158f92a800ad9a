package e2e

import (
	"archive/zip"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// exportMail exports a path, and returns the messages of the account that is in a directory of the zip.
func (u *setupUser) exportMail(dir string, args ...string) (mail []filed) {
	u.t.Helper()
	file := u.store.base + "/export.zip"
	u.run(slices.Concat([]string{"export", "--dovecot-conf", u.dovecot.conf}, args, []string{file})...)
	archive, err := zip.OpenReader(file)
	ok(u.t, "opening the zip", err)
	for _, f := range archive.File {
		text, err := fs.ReadFile(archive, f.Name)
		ok(u.t, "reading the zip", err)
		mail = append(mail, u.readExported(strings.TrimPrefix(f.Name, dir), string(text))...)
	}
	ok(u.t, "closing the zip", archive.Close())
	ok(u.t, "removing the zip", os.Remove(file))
	if left, err := os.ReadDir(u.temp); err != nil || len(left) > 0 {
		u.t.Errorf("$TMPDIR has %v, %v", left, err)
	}
	return mail
}

func (u *setupUser) wantExported(what string, got, want []filed) {
	u.t.Helper()
	if got, want := describeFiled(got), describeFiled(want); got != want {
		u.t.Errorf("the export of %s has:\n%s\nwant:\n%s", what, got, want)
	}
}

// TestExportOfEarlierMail exports a backup under each site's settings, also after the userdb has lost the user.
func TestExportOfEarlierMail(t *testing.T) {
	harness.Long(t)
	outside := map[string]string{"debian-13": "the user's inbox", "virtualmin": "lists of UIDs and tags"}
	for _, setup := range storageSetups {
		t.Run(setup.name, func(t *testing.T) {
			u := &setupUser{setupSite: startSetupSite(t, setup), t: t, name: "export"}
			u.useStore(t)
			u.fill()
			backup := u.backUp()
			u.loseMail()
			if refusal := outside[setup.name]; refusal != "" {
				file := u.local + "/refused.zip"
				out, err := u.try(slices.Concat([]string{"export", "--dovecot-conf", u.dovecot.conf}, backup, []string{u.accountDir(), file})...)
				if err == nil || !strings.Contains(out, refusal) || exists(file) {
					t.Errorf("%v, want a refusal with %q and no file:\n%s", err, refusal, out)
				}
				return
			}
			live, files := u.view(), u.listFiles()
			u.wantExported("the backup", u.exportMail("", append(backup, u.accountDir())...), firstMail)
			doveadm := append(slices.Clone(u.enter), "/usr/bin/doveadm", "-c", u.dovecot.conf)
			folder := strings.TrimSpace(must(t, 0, append(doveadm, "mailbox", "path", "-t", "mailbox", "-u", u.address(), "Büro")...))
			u.wantExported("a folder in the backup", u.exportMail("", append(backup, folder)...), firstMail[2:4])
			if after := u.listFiles(); !slices.Equal(after, files) {
				t.Errorf("the live files have changed from\n%s\nto\n%s", strings.Join(files, "\n"), strings.Join(after, "\n"))
			}
			u.wantMail("after the exports", live)
			u.wantExported("a folder", u.exportMail("", strings.TrimSuffix(folder, "/dbox-Mails")), firstMail[2:4])

			write(t, u.store.base+"/users", "other@example.org:{PLAIN}x:1:1::/nonexistent::\n", 0o644)
			if setup.settings != "" { // the manual's userdb knows every name
				harness.Eventually(t, "Dovecot forgets the user", func() bool {
					return exec.Command(doveadm[0], append(doveadm[1:], "user", u.address())...).Run() != nil
				})
			}
			live = slices.DeleteFunc(live, func(m filed) bool { return m.subject == "" })
			u.wantExported("a former user", u.exportMail("", u.accountDir()), live)
			ok(t, "removing the account", os.RemoveAll(u.accountDir()))
			dir, err := filepath.Rel(u.top, u.accountDir())
			ok(t, "naming the account", err)
			u.wantExported("the whole backup", u.exportMail(dir+"/", append(backup, u.top)...), firstMail)
		})
	}
}
