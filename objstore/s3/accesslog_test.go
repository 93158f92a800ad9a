package s3

import (
	"net/url"
	"regexp"
	"testing"
	"time"
)

func TestLogLine(t *testing.T) {
	a := Access{
		Time: time.Unix(0, 0), Remote: "::1", User: "alice", ID: "ID", Operation: "GetObject", Bucket: "b c", Key: "a b/ü+%\n",
		Method: "GET", URI: `/b%20c/a"?x=1`, Status: 200, Sent: 3, Size: -1, Took: time.Second,
		UserAgent: "x \"y\"\x1b\\", Version: "1 2", Host: "[::1]:80", SigKind: "SigV4", SigHow: "AuthHeader",
	}
	want := `- b%20c [01/Jan/1970:00:00:00 +0000] ::1 alice ID REST.GET.GetObject a%20b/%C3%BC%2B%25%0A "GET /b%20c/a%22?x=1 HTTP/1.1" ` +
		`200 - 3 - 1000 - - "x %22y%22%1B%5C" 1%202 ID SigV4 - AuthHeader [::1]:80 - -` + "\n"
	if got := a.LogLine(); got != want {
		t.Errorf("got  %swant %s", got, want)
	}
}

// FuzzLogLine checks that any text leaves the fields intact and the key recoverable.
func FuzzLogLine(f *testing.F) {
	const word, quoted = `[!#-~]+`, `(?:-|"[ !#-~]*")`
	line := regexp.MustCompile(`^- ` + word + ` \[[^\]]+\](?: ` + word + `){4} (` + word + `) ` + quoted +
		`(?: ` + word + `){6}(?: ` + quoted + `){2}(?: ` + word + `){8}\n$`)
	for _, s := range []string{"-", "a b", "\" \"", "a\nb\xff", `\`, "%2F+"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got := Access{Remote: s, User: s, Bucket: s, Key: s, Method: s, URI: s, Referer: s, UserAgent: s, Version: s, Host: s}.LogLine()
		m := line.FindStringSubmatch(got)
		if m == nil {
			t.Fatalf("malformed line %q", got)
		}
		if key, err := url.QueryUnescape(m[1]); s != "" && (err != nil || key != s) {
			t.Fatalf("key %q decodes to %q, %v", s, key, err)
		}
	})
}
