package mutable

import (
	"strings"
	"testing"
)

func TestIsName(t *testing.T) {
	for want, names := range map[bool]string{
		true: "dovecot-uidlist dovecot-uidlist.tmp .dovecot-uidlist.Xa81bc dovecot.index.cache dovecot.index.log.newlock dovecot.map.index " +
			"subscriptions.lock courierimapuiddb 1700000000.M1P2_imapuid_3.mx postlist.glass main.sieve cyrus.index.NEW cyrus.expunge 2026.sieve",
		false: "1700000000.M1P2.dovecot.index:2,S 1700000000.M1P2.mx.sieve 1700000000.M1P2.mail_pop3.example u.1 m.1 .temp.1700000000.P1Q2M3.mx inbox 12. dovecot-2.4.tar.gz",
	} {
		for name := range strings.FieldsSeq(names) {
			if IsName(name) != want {
				t.Errorf("IsName(%q) is %v", name, !want)
			}
		}
	}
}
