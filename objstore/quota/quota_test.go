package quota

import (
	"bytes"
	"errors"
	"testing"

	"pillarbox/objstore"
)

func TestExempt(t *testing.T) {
	for name, want := range map[string]bool{
		"dovecot.index.log.newlock": true, "dovecot-uidlist.tmp": true, ".dovecot.lda-dupes": true, "subscriptions.lock": true,
		"mailboxes.lockb62f7e2f4b6f9a56": true, "1700000000.P2.mx.locksmith.example": false,
		".temp.mx.12.0a1b": true, ".temp.1700000000.P12Q0M3.mx": false,
		"maildirfolder": true, "courierimapuiddb": true, "1700000000.M1P2_imapuid_0.mx": true,
		"1700000000.M1P2_pop3.mx": true, "1700000000.2_NeWmAiLdIrSiZe.mx": true, "temp.mx.12.0a1b": true, "cyrus.index.NEW": true,
		"courier.lock": true, "courier-imap.clockskew.chk": true, ".temp.dovecot.temp.1700000000.P12Q0M3.mx": true,
		"1700000000.M1P2.mail_imap_1": false, "1700000000.M1P2.mx.lock": false, "temp.txt": false, "cyrus.squat": false,
		"": false, "notes": false, "1700000000.M1P2.dovecot": false, "1700000000.M1P2.courier.example.org,S=10": false,
	} {
		if got := Exempt(objstore.Create{Name: name, Mode: objstore.ModeRegular}); got != want {
			t.Errorf("%q: exempt is %v", name, got)
		}
	}
}

func TestRestrict(t *testing.T) {
	store := objstore.StatFS{Total: 1000, Free: 900, Avail: 800, Files: 100, FilesFree: 90}
	for _, c := range []struct {
		name   string
		status Status
		want   objstore.StatFS
	}{
		{"no quota", Status{Account: Usage{Used: Amount{5, 5}}}, store},
		{"exceeded", Status{Account: Usage{Used: Amount{70, 7}, Limit: Amount{50, 5}}}, objstore.StatFS{Total: 50, Files: 5}},
		{
			"larger than the store", Status{Account: Usage{Used: Amount{70, 7}, Limit: Amount{Bytes: 5000}}},
			objstore.StatFS{Total: 5000, Free: 4930, Avail: 800, Files: 100, FilesFree: 90},
		},
		{
			"fuller domain", Status{Usage{Used: Amount{10, 1}, Limit: Amount{Bytes: 50}}, Usage{Used: Amount{195, 8}, Limit: Amount{200, 20}}},
			objstore.StatFS{Total: 50, Free: 40, Avail: 5, Files: 20, FilesFree: 12},
		},
	} {
		if got := c.status.Restrict(store); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestStoredForm(t *testing.T) {
	got, err := Decode([]byte("\x01\x00\x00\x00\x01\x40\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00"))
	if want := (Amount{Bytes: 5 << 30, Files: 256}); err != nil || got != want {
		t.Errorf("%+v, %v, want %+v", got, err, want)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(encode(Amount{5 << 30, 1000}))
	f.Add(bytes.Repeat([]byte{2}, attrLen))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, value []byte) {
		limit, err := Decode(value)
		if err == nil && !bytes.Equal(encode(limit), value) || err != nil && !errors.Is(err, objstore.Corrupt) {
			t.Errorf("%x: %+v, %v", value, limit, err)
		}
	})
}

func TestSearchIndexesHaveTheirOwnLimit(t *testing.T) {
	full := Usage{Used: Amount{Bytes: 100}, Limit: Amount{Bytes: 100}, Uncounted: Uncounted{SearchIndexBytes: 700}}
	unlimited := Usage{Used: Amount{Bytes: 5}}
	for s, want := range map[Status]uint64{
		{Account: full}: 64<<20 + 300, {Account: unlimited, Domain: full}: 64<<20 + 50, {Account: unlimited}: 1<<64 - 1,
	} {
		if got := s.ForSearchIndexes().Room().Bytes; got != want {
			t.Errorf("%+v leaves %d bytes, want %d", s, got, want)
		}
	}
}
