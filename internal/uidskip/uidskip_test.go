package uidskip

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestFoldersNamedLikeMaildirParts(t *testing.T) {
	const list = "3 V1 N5\n"
	account := t.TempDir()
	folders := []string{"Maildir", "control/new", "mail/cur/Mails", "mail/tmp/2026/Mails"}
	for _, folder := range folders {
		dir := filepath.Join(account, folder)
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/dovecot-uidlist", []byte(list), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if r, err := skipAccount(t.Context(), account, Options{Since: time.Now()}); err != nil || r.Folders != len(folders) {
		t.Errorf("changed %d of %d folders: %v", r.Folders, len(folders), err)
	}
	for _, folder := range folders {
		if now, err := os.ReadFile(filepath.Join(account, folder, "dovecot-uidlist")); err != nil || string(now) == list {
			t.Errorf("%s has the list %q: %v", folder, now, err)
		}
	}
}
