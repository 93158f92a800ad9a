package s3

import (
	"cmp"
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// LogLine formats the request as one line of Amazon's server access log, including
// the newline. No client input can add a field or a line.
func (a Access) LogLine() string {
	size := "-"
	if a.Size >= 0 {
		size = strconv.FormatInt(a.Size, 10)
	}
	return strings.Join([]string{
		"-", // bucket owner
		logKey(a.Bucket),
		a.Time.UTC().Format("[02/Jan/2006:15:04:05 +0000]"),
		logWord(a.Remote),
		logWord(a.User),
		logWord(a.ID),
		logWord("REST." + a.Method + "." + a.Operation),
		logKey(a.Key),
		logQuoted(a.Method + " " + logWord(a.URI) + " HTTP/1.1"),
		strconv.Itoa(a.Status),
		logWord(a.Code),
		strconv.FormatInt(a.Sent, 10),
		size,
		strconv.FormatInt(a.Took.Milliseconds(), 10),
		"-", // turn-around time
		logQuoted(a.Referer),
		logQuoted(a.UserAgent),
		logKey(a.Version),
		logWord(a.ID), // host ID
		logWord(a.SigKind),
		"-", // cipher suite
		logWord(a.SigHow),
		logWord(a.Host),
		"-", // TLS version
		"-", // access point
	}, " ") + "\n"
}

// logKey URL-encodes a field. Slashes stay, and a lone "-" always means no value.
func logKey(s string) string {
	if s == "-" {
		return "%2D"
	}
	return cmp.Or(keyEscapes.Replace(url.QueryEscape(s)), "-")
}

var keyEscapes = strings.NewReplacer("+", "%20", "%2F", "/")

// logWord formats a field that ends at the next space.
func logWord(s string) string {
	return cmp.Or(strings.ReplaceAll(escapeLogBytes(s), " ", "%20"), "-")
}

// logQuoted formats a field that ends at the next double quote.
func logQuoted(s string) string {
	if s == "" {
		return "-"
	}
	return `"` + escapeLogBytes(s) + `"`
}

func escapeLogBytes(s string) string {
	b := make([]byte, 0, len(s))
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			b = fmt.Appendf(b, "%%%02X", c)
		} else {
			b = append(b, c)
		}
	}
	return string(b)
}
