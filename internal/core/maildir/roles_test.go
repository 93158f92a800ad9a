package maildir

import (
	"strings"
	"testing"
)

// examples has names as the mail servers create them, under all their roles.
var examples = map[Role]string{
	0: "notes dovecot courierimap inbox u.1 m.1 12. 1700000000.M1P2.mx,S=10:2,S 1700000000.M1P2_0.mx 1700000000.M1P2_warn.mx " +
		"1700000000.M1P2.mail_imapuid 1700000000.M1P2.mx_pop3.example 1700000000.M1P2.mx.lock 1700000000.M1P2.mx.sieve",

	DovecotLike:                          "dovecot.conf dovecot-users",
	DovecotLike | Index:                  "dovecot.index dovecot.index.pvt dovecot.list.index dovecot.map.index dovecot.mailbox.log",
	DovecotLike | Index | TransactionLog: "dovecot.index.log dovecot.list.index.log dovecot.map.index.log",
	DovecotLike | Index | Disposable:     "dovecot.index.cache dovecot.index.thread dovecot.index.log.2 dovecot.index.tmp",
	DovecotLike | Index | SearchIndex:    "dovecot.index.search.uids",
	DovecotLike | UIDs:                   "dovecot-uidlist dovecot-uidvalidity dovecot-uidvalidity.65a0c3f1",
	DovecotLike | KeywordNames:           "dovecot-keywords",
	DovecotLike | Rights:                 "dovecot-acl dovecot-shared",
	DovecotLike | RightsCache:            "dovecot-acl-list",
	DovecotLike | Attributes:             "dovecot-attributes",
	DovecotLike | OtherState:             "dovecot-virtual .dovecot.lda-dupes",
	DovecotLike | Sieve:                  ".dovecot.sieve .dovecot.svbin.mx.12.0a1b",

	LockLike | Disposable:                              "Cargo.lock mailboxes.lock",
	LockLike | Disposable | DovecotLike:                "dovecot-vsize.lock .dovecot-sync.lock",
	LockLike | Disposable | Lock:                       "courier.lock",
	LockLike | Disposable | Lock | AmbiguousLock:       "subscriptions.lock .subscriptions.lock",
	LockLike | Disposable | Lock | DovecotLike | Index: "dovecot.index.log.newlock dovecot.map.index.pvt.cache.lock",

	DovecotTemporary | LockSource: "mailboxes.lockb62f7e2f4b6f9a56",
	DovecotTemporary | Disposable: ".temp.mx.12.0a1b temp.mx.example.org.12.b62f7e2f4b6f9a56",
	NewDboxFile | Disposable:      ".temp.1700000000.P12Q0M3.mx",
	Disposable:                    "temp.txt .nfs0001 alice.lock.mx.65a0c3f1.00001092",
	CourierTemporary: "1700000000.M1P2_courierlock.mx 1700000000.M1P2_imapuid_0.mx 1700000000.M1P2_imapsubscribe0.mx " +
		"1700000000.M1P2_pop3.mx 1700000000.M1P2_acl.mx 1700000000.M1P2_snapshot.mx 1700000000.2_NeWmAiLdIrSiZe.mx",

	QuotaUsage | Disposable: "maildirsize",
	FolderMarker:            "maildirfolder",
	Subscriptions:           "subscriptions .subscriptions courierimapsubscribed",
	Sieve:                   "main.sieve 2026.svbin",
	OtherState:              ":list courier-imap.clockskew.chk cyrus.header cyrus.index.NEW cyrus.expunge cyrus.dav",
	UIDs:                    "courierimapuiddb courierpop3dsizelist",
	Attachment:              "0123456789abcdef0123-0123456789abcdef0123456789abcdef",
	Rights:                  "courierimapacl",
	SearchIndex:             "iamglass postlist.glass flintlock flatcurve-lock cyrus.squat db_0123456789abcdef0123456789abcdef_exp.db",
}

func TestRoles(t *testing.T) {
	for want, names := range examples {
		for name := range strings.FieldsSeq(names) {
			for role := Role(1); role != 0; role <<= 1 {
				if got := HasRole(name, role); got != (want&role != 0) {
					t.Errorf("HasRole(%q, %#x) is %v", name, role, got)
				}
			}
		}
	}
}

func TestIncomingNames(t *testing.T) {
	for name, want := range map[string]bool{
		"1700000000.M1P2.mx": true, ".temp.1700000000.P12Q0M3.mx": true,
		"1700000000.jpg": false, "1700000000..mx": false, "2026.01.txt": false, ".temp.mx.12.0a1b": false,
	} {
		if IsIncomingName(name) != want {
			t.Errorf("IsIncomingName(%q) is %v", name, !want)
		}
	}
}

func TestMailPaths(t *testing.T) {
	for path, want := range map[string]struct{ message, dbox bool }{
		"/a/cur/imported":           {message: true},
		"new/1700000000.P1.mx.lock": {message: true},
		"/a/new/dbox-Mails/u.1":     {message: true, dbox: true},
		"/a/storage/m.1":            {dbox: true},
		"/a/storage/m.1.broken":     {},
		"/a/tmp/1700000000.P1.mx":   {},
		"/a/renew/1700000000.P1.mx": {},
		"/a/new/dovecot-uidlist":    {},
		"":                          {},
	} {
		message, dbox, inMaildir := IsMessagePath(path), IsDboxFile(path), IsMaildirMessage(lastTwo(path))
		if message != want.message || dbox != want.dbox || inMaildir != (want.message && !want.dbox) {
			t.Errorf("%q: message %v, dbox %v, Maildir message %v", path, message, dbox, inMaildir)
		}
	}
}
