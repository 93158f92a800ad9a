package lostmail

import "testing"

func TestFolderName(t *testing.T) {
	for dir, want := range map[string]string{
		"Maildir": "INBOX", "Maildir/.Work.Entw&APw-rfe": "Work/Entwürfe",
		"mdbox/mailboxes/INBOX": "INBOX", "sdbox/mailboxes/Work/v1.2/dbox-Mails": "Work/v1.2",
	} {
		if got := FolderName("/mail/example.org/alice/" + dir); got != want {
			t.Errorf("%s is named %q, want %q", dir, got, want)
		}
	}
}
