package dashboard

import (
	"crypto/x509"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// client sends requests as a script would. It follows no redirects.
type client struct {
	t      *testing.T
	http   http.Client
	url    string
	cookie *http.Cookie
}

func (c *client) send(method, path, form string, header http.Header) (*http.Response, string) {
	c.t.Helper()
	req, err := http.NewRequest(method, c.url+path, strings.NewReader(form))
	check(c.t, err)
	if header != nil {
		req.Header, req.Host = header, header.Get("Host")
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if c.cookie != nil {
		req.AddCookie(c.cookie)
	}
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	res, err := c.http.Do(req)
	check(c.t, err)
	body, err := io.ReadAll(res.Body)
	check(c.t, err)
	check(c.t, res.Body.Close())
	return res, string(body)
}

func (c *client) expect(status int, method, path, form string, header http.Header) {
	c.t.Helper()
	if res, body := c.send(method, path, form, header); res.StatusCode != status {
		c.t.Errorf("%s %s %v: status %d, want %d\n%s", method, path, header, res.StatusCode, status, body)
	}
}

func (c *client) logIn(token string) {
	c.t.Helper()
	res, _ := c.send("POST", "/login", "token="+url.QueryEscape(token), nil)
	if len(res.Cookies()) != 1 {
		c.t.Fatalf("the login got status %d and no cookie", res.StatusCode)
	}
	c.cookie = res.Cookies()[0]
}

func TestAccess(t *testing.T) {
	n := harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	message := deliver(t, n.Mount+"/example.org/alice/Maildir", 0, "bob@example.org", "Lunch", 10)
	check(t, os.Remove(message))
	harness.Run(t, "quota", "set", n.Mount+"/example.org/alice", "1GiB")
	check(t, os.Mkdir(n.Mount+"/example.org/bob", 0o700))
	check(t, os.Symlink("../alice/Maildir", n.Mount+"/example.org/bob/Maildir"))
	const setQuota, restore, form = "/account/quota?name=example.org/alice", "/account/restore?name=example.org/alice", "size=1B&files=1&was=1073741824/0"
	d := startDashboard(t, n.Mount)
	c := &client{t: t, url: d.url}

	loggedOut := func() {
		t.Helper()
		for _, path := range []string{"/", "/charts.json", "/top", "/hosts", "/pools", "/clients", "/accounts", "/account?name=example.org/alice", "/?token=" + d.token} {
			c.expect(http.StatusSeeOther, "GET", path, "", nil)
		}
		c.expect(http.StatusSeeOther, "POST", setQuota, form, nil)
		c.expect(http.StatusSeeOther, "POST", restore, "", nil)
	}
	loggedOut()
	c.expect(http.StatusForbidden, "POST", "/login?token="+d.token, "", nil)
	c.logIn(d.token)
	res, _ := c.send("GET", "/", "", nil)
	if !c.cookie.HttpOnly || c.cookie.SameSite != http.SameSiteStrictMode || !strings.HasPrefix(res.Header.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("cookie %v, header %v", c.cookie, res.Header)
	}
	c.expect(http.StatusOK, "GET", "/", "", http.Header{"Host": {"localhost:8000"}}) // through an SSH tunnel
	c.expect(http.StatusMisdirectedRequest, "GET", "/", "", http.Header{"Host": {"rebound.example"}})
	for _, path := range []string{setQuota, restore, "/logout"} {
		c.expect(http.StatusMethodNotAllowed, "GET", path, form, nil)
		c.expect(http.StatusForbidden, "POST", path, form, http.Header{"Sec-Fetch-Site": {"same-site"}}) // another port
		c.expect(http.StatusForbidden, "POST", path, form, http.Header{"Origin": {"https://other.example"}})
	}
	for _, query := range []string{"", "example.org", "example.org/..", "example.org/bob&path=../alice", "example.org/bob&path=Maildir", "example.org/alice&since=x"} {
		c.expect(http.StatusBadRequest, "POST", "/account/restore?name="+query, "", nil)
	}
	for _, form := range []string{"", "size=5&files=", "size=-1&files=", "size=1,5GB&files=", "size=&files=1.5", "size=&files=&more=" + strings.Repeat("x", 20_000)} {
		c.expect(http.StatusUnprocessableEntity, "POST", setQuota, form, nil)
	}
	c.expect(http.StatusUnprocessableEntity, "POST", "/account/quota?name=example.org/nobody", form, nil)
	c.expect(http.StatusSeeOther, "POST", "/logout", "", nil)
	loggedOut()

	if got := harness.Run(t, "quota", "get", n.Mount+"/example.org/alice"); exists(message) || !strings.Contains(got, "1.0 GiB") {
		t.Errorf("a refused request changed the account: restored %v, quota:\n%s", exists(message), got)
	}
	if info, err := os.Stat(d.state + "/token"); err != nil || info.Mode().Perm() != 0o600 || strings.Contains(d.Log(), d.token) {
		t.Errorf("the token is not private: %v, %v\n%s", info, err, d.Log())
	}
}

func TestStartAndTLS(t *testing.T) {
	n := harness.Start(t, harness.Options{Args: []string{"--s3", "off"}})
	refuses(t, 2, "needs TLS", "--addr", "0.0.0.0:7490", n.Mount)
	refuses(t, 4, "is not a Pillarbox mount point; check the path, or start the mount", t.TempDir())

	source := httptest.NewTLSServer(nil) // for its certificate, and a client that trusts it
	defer source.Close()
	der, err := x509.MarshalPKCS8PrivateKey(source.TLS.Certificates[0].PrivateKey)
	check(t, err)
	cert, key := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	check(t, os.WriteFile(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}), 0o600))
	refuses(t, 2, "no such file", "--tls-cert", cert, "--tls-key", key, n.Mount)
	check(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))

	d := startDashboard(t, "--tls-cert", cert, "--tls-key", key, n.Mount)
	refuses(t, 5, "in use", "--state-dir", d.state, n.Mount)
	c := &client{t: t, http: *source.Client(), url: strings.Replace(d.url, "http", "https", 1)}
	if c.logIn(d.token); !c.cookie.Secure {
		t.Errorf("the cookie %v may travel without TLS", c.cookie)
	}
	c.expect(http.StatusOK, "GET", "/hosts", "", http.Header{"Host": {"mx1.example.org:7490"}})
	bearer := http.Header{"Authorization": {"Bearer " + createToken(t, d, n.Mount, "panel", "admin").token}, "Host": {"mx1.example.org:7490"}}
	c.expect(http.StatusCreated, "PUT", "/api/v1/account?name=example.org/alice", `{"owner": "5000:5000"}`, bearer)
	c.expect(http.StatusUnauthorized, "GET", "/api/v1/token", "", nil) // the login does not count
	(&client{t: t, url: d.url}).expect(http.StatusBadRequest, "GET", "/api/v1/token", "", bearer)
	check(t, d.Stop())
}
