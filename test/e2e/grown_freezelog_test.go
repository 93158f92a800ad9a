package e2e

import (
	"slices"
	"testing"
)

func TestPrivateDamage(t *testing.T) {
	const (
		process    = "Jan 03 10:00:00 imap(u)<1><a>: "
		index      = "/mail/u/Maildir/dovecot.index"
		inMemory   = process + "Warning: fscking index file (in-memory index)"
		lostLog    = process + "Error: Index (in-memory index): Index mapped (file_seq=3): Lost log for seq=3 offset=40: x - fscking (reopen_reason: Index not open)"
		failedOpen = process + "Error: Mailbox INBOX: open() failed with file " + index + ".log: Resource temporarily unavailable"
	)
	for _, c := range []struct {
		name, before, line string
		excused            bool
	}{
		{"a refused append", process + "Error: Mailbox INBOX: write_full() failed with file " + index + ".log: Stale file handle", inMemory, true},
		{"a refused open", failedOpen, inMemory, true},
		{"the reason of the fsck", failedOpen, lostLog, true},
		{"a refused read", process + "Error: Mailbox INBOX: pread_full() failed with file " + index + ": Input/output error", inMemory, true},
		{"a refused rename", process + "Error: rename(" + index + ".tmp, " + index + ") failed: Resource temporarily unavailable", inMemory, true},
		{"the list index", process + "Error: fstat() failed with file /mail/u/Maildir/dovecot.list.index.log: Stale file handle", inMemory, true},
		{"no refusal", "", inMemory, false},
		{"the refusal of another process", "Jan 03 10:00:00 imap(u)<2><b>: " + failedOpen[len(process):], inMemory, false},
		{"the refusal of a message", process + "Error: open(/mail/u/Maildir/cur/1) failed: Resource temporarily unavailable", inMemory, false},
		{"a missing file", process + "Error: Mailbox INBOX: stat() failed with file " + index + ": No such file or directory", inMemory, false},
		{"a stored index", failedOpen, process + "Warning: fscking index file " + index, false},
		{"a stored log", failedOpen, process + "Error: Transaction log file " + index + ".log: marked corrupted, indexid=0", false},
	} {
		if !indexDamage.MatchString(c.line) {
			t.Errorf("%s: the check does not look at %q", c.name, c.line)
		}
		if got := slices.Contains(privateDamage(c.before+"\n"+c.line+"\n"), c.line); got != c.excused {
			t.Errorf("%s: excused is %t, want %t", c.name, got, c.excused)
		}
	}
}
