package dashboard

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestSessionsEnd(t *testing.T) {
	s := newSessions("id", false)
	logIn := func(token string, at time.Time) *http.Request {
		r := &http.Request{Header: http.Header{}}
		r.AddCookie(s.begin(token, at))
		return r
	}
	r := logIn("hash", testTime)
	if s.tokenOf(r, testTime.Add(sessionLifetime-time.Second)) != "hash" || s.tokenOf(r, testTime.Add(sessionLifetime)) != "" {
		t.Error("the session does not last for its lifetime")
	}
	if s.end(r); s.tokenOf(r, testTime) != "" {
		t.Error("the session is valid after the logout")
	}
	first, other := logIn("hash", testTime), logIn("other", testTime)
	for range maxSessions {
		logIn("hash", testTime.Add(time.Second))
	}
	if s.tokenOf(first, testTime) != "" || s.tokenOf(other, testTime) != "other" {
		t.Error("too many logins do not end exactly the token's oldest")
	}
}

func FuzzLoginStaysOnTheDashboard(f *testing.F) {
	for _, link := range []string{"//other.example/account", "https://other.example/top", `/\other.example`, "/account?name=a/b%0d%0a", "javascript:x", ""} {
		f.Add(link)
	}
	f.Fuzz(func(t *testing.T, link string) {
		if page := ownPage(link); !regexp.MustCompile(`^/([a-z]+(/found)?(\?[\w%&=+.~-]*)?)?$`).MatchString(page) {
			t.Errorf("%q leads to %q", link, page)
		}
	})
}

func TestTokenFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	created, err := loadToken(file)
	if again, againErr := loadToken(file); err != nil || againErr != nil || again != created {
		t.Fatalf("the second start has another token: %v, %v", err, againErr)
	}
	for _, c := range []struct {
		content string
		mode    os.FileMode
		want    string
	}{{created, 0o640, "chmod 600"}, {"\n", 0o600, "at least 20"}, {"hunter2", 0o600, "at least 20"}, {created + "\n" + created, 0o600, "one line"}} {
		if err := os.WriteFile(file, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(file, c.mode); err != nil {
			t.Fatal(err)
		}
		if _, err := loadToken(file); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), created) {
			t.Errorf("got %v, want an error with %q and without the token", err, c.want)
		}
	}
}

func TestOnlyLoopbackIsServedWithoutTLS(t *testing.T) {
	for addr, allowed := range map[string]bool{
		"127.0.0.1:1": true, "[::1]:1": true, "localhost:1": true,
		"0.0.0.0:1": false, "[::]:1": false, ":1": false, "192.0.2.1:1": false, "localhost.example:1": false,
	} {
		if err := (Options{Addr: addr, StateDir: "x", Interval: time.Second}).Check(); (err == nil) != allowed {
			t.Errorf("%s: %v", addr, err)
		}
	}
}
