package pki

import (
	"bytes"
	"crypto/x509"
	"testing"
	"time"
)

func TestNewCertificateIsValidForClockThatIsBehind(t *testing.T) {
	ca := newCA(t)
	cert, err := ParseCertificate(credentials(t, ca, Identity{OSD, "osd.0"}).Cert)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.cert)
	if _, err := cert.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: time.Now().AddDate(0, -1, 0)}); err != nil {
		t.Error(err)
	}
}

func TestRenewalRejectsCertificateFromWrongClock(t *testing.T) {
	ca, dir, who := newCA(t), t.TempDir(), Identity{OSD, "osd.0"}
	c := credentials(t, ca, who)
	request, err := requestFor(parseKey(t, c))
	if err != nil {
		t.Fatal(err)
	}
	if c.Cert, err = ca.sign(request, who, 0, time.Now().Add(-24*time.Hour), time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	if err := c.Save(dir); err != nil {
		t.Fatal(err)
	}
	for _, years := range []int{-6, 2} {
		from := time.Now().AddDate(years, 0, 0)
		if Renew(dir, func(request []byte) ([]byte, error) { return ca.sign(request, who, 0, from, from.Add(certLifetime)) }) == nil {
			t.Errorf("a certificate valid from %v was accepted", from)
		}
		if now, err := Load(dir); err != nil || !bytes.Equal(now.Cert, c.Cert) {
			t.Fatalf("the working certificate was replaced: %v", err)
		}
	}
}
