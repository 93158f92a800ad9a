package maildir

import (
	"strings"
	"testing"
)

// The marks are stored, so their values must not change.
func TestLockMarks(t *testing.T) {
	const exim = "alice.lock.mx.example.org.65a0c3f1.00001092"
	for _, c := range []struct {
		created, now string
		mark         uint32
		lock         bool
	}{
		{UIDListLock, UIDListLock, 1, true},
		{"dovecot.list.index.log.newlock", "dovecot.list.index.log.newlock", 1, true},
		{"temp.mx.42.9f", UIDListLock, 1, true},
		{".temp.mx.42.9f", "subscriptions.lock", 1, true},
		{"1700000000.M1P2_courierlock.mx", CourierLock, 1, true},
		{exim, "alice.lock", 2, true},
		{exim, exim, 2, false},
		{"subscriptions.lock", "subscriptions", 1, false},
		{".temp.1", "Cargo.lock", 1, false},
		{"notes", UIDListLock, 0, false},
		{"dovecot-vsize.lock", "dovecot-vsize.lock", 0, false},
		{"1700000000.M1P2.mx.lock", "1700000000.M1P2.mx.lock", 0, false},
	} {
		if mark := LockMark(c.created); mark != c.mark || IsMarkedLock(c.now, mark) != c.lock {
			t.Errorf("%+v: got mark %d and lock %v", c, mark, IsMarkedLock(c.now, mark))
		}
	}
}

func TestProtectedBy(t *testing.T) {
	for lock, want := range map[string]string{
		"dovecot-uidlist.lock": "dovecot-uidlist dovecot-uidlist.tmp dovecot-keywords dovecot-keywords.lock",
		"courier.lock":         "courierimapuiddb",
		"inbox.lock":           "inbox",
		"maildirsize.lock":     "",
		".lock":                "",
	} {
		if names, inParent := ProtectedBy(lock); strings.Join(names, " ") != want || inParent != (lock == "courier.lock") {
			t.Errorf("%s protects %q, in the parent: %v", lock, names, inParent)
		}
	}
}
