package swift

import (
	"encoding/json"
	"encoding/xml"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

func FuzzPath(f *testing.F) {
	for _, s := range []string{"c", "/c/o", "c//o/", "c/%2F%0A", "%zz", "c/\x00", "/v1/AUTH_a/c/o", "/v1/AUTH_a//o"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if p, err := ParseEscapedPath(s); err == nil {
			if again, err := ParseEscapedPath(p.Escaped()); err != nil || again != p || p.Container == "" || strings.ContainsAny(p.Escaped(), "?\n ") {
				t.Errorf("%+v became %+v through %q: %v", p, again, p.Escaped(), err)
			}
		}
		if user, p, err := ParseRequestPath(s); err == nil && strings.TrimRight(AccountPrefix+user+p.String(), "/") != strings.TrimRight(s, "/") {
			t.Errorf("%q was read as %q and %+v", s, user, p)
		}
	})
}

func FuzzToken(f *testing.F) {
	expires := time.Unix(2000000000, 0)
	good := NewToken("AK", "secret", "alice", expires)
	for _, s := range []string{good.Text(), strings.Replace(good.Text(), "~2", "~3", 1), "AUTH_tk~~", "AUTH_tkAK~-1~x", ""} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		token, err := ParseToken(s)
		before := expires.Add(-time.Second)
		if valid := err == nil && token.Valid("secret", "alice", before); valid != (token == good) || s == good.Text() && !valid {
			t.Errorf("%q: valid is %v", s, valid)
		}
		if token.Valid("secret", "alice", expires) || token.Valid("other", "alice", before) || token.Valid("secret", "bob", before) {
			t.Errorf("%q is valid after its expiry, with another secret or for another user", s)
		}
	})
}

// The signatures come from `swift tempurl --absolute GET 2000000000 /v1/AUTH_a/c/dir/o key`.
var signedURLs = []string{
	"temp_url_sig=2237942e415579284d7ae0cf09b6066bdd772526&temp_url_expires=2000000000",
	"temp_url_sig=1ae500e06946b641a88acdd536142a862ac056fccd49865ffeb7664f9ba5ad00&temp_url_expires=2033-05-18T03:33:20Z",
	"temp_url_sig=sha512:YFx78DYH7B_bYmVSyWbBZR3Yl-oC3bh8Xe72QMu66uG_CFCpQKupSZLPgiUIOOqmxK-45ufsRTYtKGR0tS0UIg&temp_url_expires=2000000000",
	"temp_url_sig=49429495585eb395181299c817bf953729041f4d3a754e13bb5381dd20c0848d&temp_url_expires=2000000000&temp_url_prefix=dir/",
	"temp_url_sig=850a0794d72e1f0183ecdd7c43eb47578a25570de4d3309897f7aa60470bef70&temp_url_expires=2000000000&temp_url_ip_range=10.0.0.0/8",
}

var signedUse = Use{Method: "GET", User: "a", Path: Path{"c", "dir/o"}, Remote: "10.1.2.3", Time: time.Unix(2000000000, 0)}

func allowed(query string, u Use, key string) bool {
	values, _ := url.ParseQuery(query) // the valid part is enough
	signature, err := ParseTempURL(values)
	return err == nil && signature.Allows(u, []string{"", key})
}

func TestTempURL(t *testing.T) {
	for _, query := range signedURLs {
		for name, c := range map[string]struct {
			change func(*Use)
			want   bool
		}{
			"as signed": {func(*Use) {}, true},
			"HEAD":      {func(u *Use) { u.Method = "HEAD" }, true},
			"PUT":       {func(u *Use) { u.Method = "PUT" }, false},
			"late":      {func(u *Use) { u.Time = u.Time.Add(time.Second) }, false},
			"user":      {func(u *Use) { u.User = "b" }, false},
			"container": {func(u *Use) { u.Path.Container = "d" }, false},
			"object":    {func(u *Use) { u.Path.Object = "o" }, false},
			"neighbor":  {func(u *Use) { u.Path.Object = "dir/p" }, strings.Contains(query, "prefix")},
			"address":   {func(u *Use) { u.Remote = "11.1.2.3" }, !strings.Contains(query, "ip_range")},
		} {
			u := signedUse
			if c.change(&u); allowed(query, u, "key") != c.want {
				t.Errorf("%s, %s: want %v", query, name, c.want)
			}
		}
	}
}

func FuzzTempURL(f *testing.F) {
	for _, s := range append(signedURLs, "temp_url_sig=md5:AA&temp_url_expires=1", "temp_url_sig=&temp_url_expires=") {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, query string) {
		if allowed(query, signedUse, "another key") {
			t.Errorf("%q is valid under another key", query)
		}
	})
}

func FuzzManifest(f *testing.F) {
	for _, s := range []string{`[{"path":"/c/o","etag":null,"size_bytes":null}]`, `[{"path":"c/o","size_bytes":"3","range":"1-"}]`, `[{"data":"eA=="}]`, `[{"path":"c"}]`, `[]`, `[null]`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = UnpackSegments(data) // must not panic
		entries, paths, err := ParseManifest(data)
		if err != nil {
			return
		}
		var segments []Segment
		for i, p := range paths {
			if p.Object == "" {
				t.Errorf("%q names a container", data)
			}
			segments = append(segments, Segment{Name: p.String(), Hash: entries[i].ETag, Range: entries[i].Range})
		}
		packed, err := PackSegments(segments)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := UnpackSegments(packed); err != nil || len(again) == 0 || !slices.Equal(again, segments) {
			t.Errorf("%+v became %+v: %v", segments, again, err)
		}
	})
}

func FuzzBulkDelete(f *testing.F) {
	for _, s := range []string{"/c/a\r\n\nc/b%0Ac\nc", "%", "c/" + strings.Repeat("x", 5000)} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, body string) {
		paths, _ := ParseBulkDelete(strings.NewReader(body)) // none after an error
		var result BulkResult
		for _, p := range paths {
			result.Failures = append(result.Failures, Failure{p, 403})
		}
		if text, err := result.Encode(Plain); err != nil || strings.Count(string(text), "\n") != 5+len(paths) {
			t.Errorf("%d paths gave %q: %v", len(paths), text, err)
		}
	})
}

// FuzzListing parses a listing's parameters and lists the prefix as a name.
func FuzzListing(f *testing.F) {
	f.Add("prefix=a%0Ab%1B%3C/name%3E%22&limit=3&format=xml", "application/json;q=0.5, text/xml")
	f.Add("path=a//&limit=-1", "*/*;q=NaN")
	f.Fuzz(func(t *testing.T, query, accept string) {
		values, _ := url.ParseQuery(query) // the valid part is enough
		p, err := ParsePage(values)
		if err != nil || !utf8.ValidString(p.Prefix) {
			return
		}
		if format := ChooseFormat(values.Get("format"), accept); p.Limit < 0 || p.Limit > MaxListing || !slices.Contains([]Format{Plain, JSON, XML}, format) {
			t.Errorf("limit %d, format %q", p.Limit, format)
		}
		l := Listing{xml.Name{Local: "container"}, p.Prefix, []Entry{Object{Name: p.Prefix}, NewSubdir(p.Prefix)}}
		if text, err := l.Encode(Plain); err != nil || strings.Count(string(text), "\n") != 2 || strings.ContainsAny(string(text), "\r\x1b") {
			t.Errorf("plain: %q, %v", text, err)
		}
		var list []struct{ Name, Subdir string }
		if text, err := l.Encode(JSON); err != nil || json.Unmarshal(text, &list) != nil || len(list) != 2 || list[0].Name != p.Prefix || list[1].Subdir != p.Prefix {
			t.Errorf("JSON: %q, %v", text, err)
		}
		var doc struct {
			Objects []string `xml:"object>name"`
			Subdirs []string `xml:"subdir>name"`
		}
		if text, err := l.Encode(XML); err != nil || xml.Unmarshal(text, &doc) != nil || len(doc.Objects) != 1 || len(doc.Subdirs) != 1 {
			t.Errorf("XML: %q, %v", text, err)
		}
	})
}
