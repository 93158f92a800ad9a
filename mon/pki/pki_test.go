package pki

import (
	"crypto"
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func credentials(t *testing.T, ca *CA, id Identity) *Credentials {
	t.Helper()
	key, req, err := Request()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.Sign(req, id)
	if err != nil {
		t.Fatal(err)
	}
	caPEM, _, err := ca.PEM()
	if err != nil {
		t.Fatal(err)
	}
	return &Credentials{CA: caPEM, Cert: cert, Key: key}
}

func newCA(t *testing.T) *CA {
	t.Helper()
	ca, err := NewCA("test")
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

// talk connects the two and returns what the server learns of the client, and
// either side's error.
func talk(t *testing.T, server, client *tls.Config) (who Identity, err error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	type result struct {
		id  Identity
		err error
	}
	got := make(chan result, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			got <- result{err: err}
			return
		}
		defer c.Close()
		s := tls.Server(c, server)
		if err := s.Handshake(); err != nil {
			got <- result{err: err}
			return
		}
		s.Write([]byte("x"))
		id, err := Caller(s.ConnectionState())
		got <- result{id, err}
	}()
	c, err := tls.Dial("tcp", l.Addr().String(), client)
	if err == nil {
		_, err = io.ReadFull(c, make([]byte, 1)) // a client's certificate is judged after its handshake
		c.Close()
	}
	r := <-got
	if err == nil {
		err = r.err
	}
	return r.id, err
}

func mustTLS(t *testing.T, c *Credentials) *tls.Config {
	t.Helper()
	cfg, err := c.TLS()
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestMutualTLS(t *testing.T) {
	ca := newCA(t)
	mon := mustTLS(t, credentials(t, ca, Identity{Mon, "mon.a"}))
	osd := mustTLS(t, credentials(t, ca, Identity{OSD, "osd.3"}))
	if id, err := talk(t, mon, Expect(osd, Mon)); err != nil || id != (Identity{OSD, "osd.3"}) {
		t.Errorf("%v, %v", id, err)
	}
	if _, err := talk(t, osd, Expect(osd, Mon)); err == nil || !strings.Contains(err.Error(), "not a mon") {
		t.Errorf("an OSD in a monitor's place: %v", err)
	}
	other := mustTLS(t, credentials(t, newCA(t), Identity{OSD, "osd.3"}))
	if _, err := talk(t, mon, Expect(other, Mon)); err == nil {
		t.Error("another cluster's server is trusted")
	}
	other.RootCAs = osd.RootCAs
	if _, err := talk(t, mon, Expect(other, Mon)); err == nil {
		t.Error("another cluster's client is trusted")
	}
	if _, err := talk(t, mon, Expect(&tls.Config{RootCAs: osd.RootCAs}, Mon)); err == nil {
		t.Error("a client without certificate is let in")
	}
}

func TestJoinByFingerprint(t *testing.T) {
	ca := newCA(t)
	c := credentials(t, ca, Identity{Mon, "mon.a"})
	c.Cert = append(c.Cert, c.CA...) // a monitor shows its authority
	cfg := mustTLS(t, c)
	cfg.ClientAuth = tls.VerifyClientCertIfGiven
	print, err := Fingerprint(c.CA)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := talk(t, cfg, ExpectCA(print)); err == nil || !strings.Contains(err.Error(), "no verified certificate") {
		t.Errorf("got %v, want a connection without a name", err)
	}
	if _, err := talk(t, cfg, ExpectCA(strings.Repeat("0", 64))); err == nil || !strings.Contains(err.Error(), "another cluster") {
		t.Errorf("wrong fingerprint: %v", err)
	}
}

func TestIdentities(t *testing.T) {
	for _, id := range []Identity{{OSD, "osd."}, {OSD, "mon.a"}, {"root", "root.a"}, {Client, "client.a b"}, {Client, "client.\n"}, {Admin, "root"}, {Client, "client." + strings.Repeat("a", 80)}} {
		if id.Check() == nil {
			t.Errorf("%v is taken", id)
		}
	}
	for _, role := range []Role{"client@", "client@0", "client@05", "client@x", "client@-5", "mon@5", "osd@5", "client@99999999999999999999"} {
		if role.Dir() != 0 || (Identity{role, "client.a"}).Check() == nil {
			t.Errorf("%s is a role", role)
		}
	}
	bound := Identity{ClientOf(5), "client.a"}
	if err := bound.Check(); err != nil || bound.Role.Dir() != 5 || bound.Role.Kind() != BoundClient || Client.Kind() != Client {
		t.Errorf("%v, %v", bound, err)
	}
	ca := newCA(t)
	if _, err := ca.Sign([]byte("rubbish"), Identity{OSD, "osd.1"}); err == nil {
		t.Error("rubbish is signed")
	}
}

func TestFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "keys")
	c := credentials(t, newCA(t), Identity{Client, "client.mx1"})
	if err := c.Save(dir); err != nil {
		t.Fatal(err)
	}
	got, err := Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	if id, err := got.Identity(); err != nil || id != (Identity{Client, "client.mx1"}) {
		t.Errorf("%v, %v", id, err)
	}
	if err := os.Chmod(filepath.Join(dir, KeyFile), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(dir); err == nil {
		t.Error("a key that others can read is taken")
	}
}

func TestCARoundTrip(t *testing.T) {
	ca := newCA(t)
	cert, key, err := ca.PEM()
	if err != nil {
		t.Fatal(err)
	}
	again, err := ParseCA(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	mon := mustTLS(t, credentials(t, ca, Identity{Mon, "mon.a"}))
	osd := mustTLS(t, credentials(t, again, Identity{OSD, "osd.1"}))
	if _, err := talk(t, mon, Expect(osd, Mon)); err != nil {
		t.Error(err)
	}
}

func TestToken(t *testing.T) {
	a := NewToken(strings.Repeat("a", 64), []string{"10.0.0.1:6789", "[::1]:6789"})
	b, err := ParseToken(" " + a.String() + "\n")
	if err != nil || b.Secret != a.Secret || b.Fingerprint != a.Fingerprint || len(b.Addrs) != 2 || b.Hash() != a.Hash() {
		t.Errorf("%+v, %v", b, err)
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add(NewToken(strings.Repeat("a", 64), []string{"h:1"}).String())
	f.Add("pbx1.")
	f.Fuzz(func(t *testing.T, s string) {
		if tok, err := ParseToken(s); err == nil {
			if again, err := ParseToken(tok.String()); err != nil || again.Hash() != tok.Hash() {
				t.Errorf("%+v becomes %+v, %v", tok, again, err)
			}
		}
	})
}

// TestRenew: a certificate is replaced when its end is near, not before, and a daemon that
// has been running since long before shows the new one.
func TestRenew(t *testing.T) {
	ca, dir := newCA(t), t.TempDir()
	who := Identity{OSD, "osd.3"}
	c := credentials(t, ca, who)
	signed := 0
	renew := func() {
		t.Helper()
		if err := Renew(dir, func(request []byte) ([]byte, error) { signed++; return ca.Sign(request, who) }); err != nil {
			t.Fatal(err)
		}
	}
	for _, left := range []time.Duration{30 * time.Minute, 10 * time.Minute} {
		request, err := requestFor(parseKey(t, c))
		if err != nil {
			t.Fatal(err)
		}
		if c.Cert, err = ca.sign(request, who, 0, time.Now().Add(left-time.Hour), time.Now().Add(left)); err != nil {
			t.Fatal(err)
		}
		if err := c.Save(dir); err != nil {
			t.Fatal(err)
		}
		cfg, err := Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		renew()
		shown, err := cfg.GetCertificate(nil)
		if err != nil {
			t.Fatal(err)
		}
		if renewed := time.Until(shown.Leaf.NotAfter) > time.Hour; renewed != (left < 12*time.Minute) {
			t.Errorf("with %v of an hour left: renewed is %v", left, renewed)
		}
		other, err := credentials(t, ca, Identity{OSD, "osd.4"}).TLS()
		if err != nil {
			t.Fatal(err)
		}
		if id, err := talk(t, other, Expect(cfg, OSD)); err != nil || id != who {
			t.Errorf("as a client: %v, %v", id, err)
		}
		if _, err := talk(t, cfg, Expect(other, OSD)); err != nil {
			t.Errorf("as a server: %v", err)
		}
	}
	renew()
	if signed != 1 {
		t.Errorf("%d certificates were made, want 1", signed)
	}
}

func parseKey(t *testing.T, c *Credentials) crypto.PrivateKey {
	t.Helper()
	pair, err := tls.X509KeyPair(c.Cert, c.Key)
	if err != nil {
		t.Fatal(err)
	}
	return pair.PrivateKey
}
