package swift

import (
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// SignatureParam is the query parameter that holds a TempURL's signature.
const SignatureParam = "temp_url_sig"

var digests = map[string]func() hash.Hash{"sha1": sha1.New, "sha256": sha256.New, "sha512": sha512.New}

// TempURL holds the signed parameters of a temporary URL.
type TempURL struct {
	digest    func() hash.Hash
	signature []byte
	expires   time.Time
	prefix    string
	byPrefix  bool
	ipRange   string
}

// ParseTempURL reads the temp_url_* parameters. Its errors never quote the signature.
func ParseTempURL(query url.Values) (TempURL, error) {
	t := TempURL{prefix: query.Get("temp_url_prefix"), byPrefix: query.Has("temp_url_prefix"), ipRange: query.Get("temp_url_ip_range")}
	expires := query.Get("temp_url_expires")
	if seconds, err := strconv.ParseUint(expires, 10, 40); err == nil {
		t.expires = time.Unix(int64(seconds), 0)
	} else if t.expires, err = time.Parse("2006-01-02T15:04:05Z", expires); err != nil {
		return t, errors.New("temp_url_expires must be a Unix time or an ISO 8601 time in UTC")
	}
	var err error
	if name, encoded, ok := strings.Cut(query.Get(SignatureParam), ":"); ok {
		encoded = strings.NewReplacer("+", "-", "/", "_").Replace(strings.TrimRight(encoded, "="))
		t.digest = digests[name]
		t.signature, err = base64.RawURLEncoding.DecodeString(encoded)
	} else {
		t.signature, err = hex.DecodeString(name)
		for _, digest := range digests {
			if digest().Size() == len(t.signature) {
				t.digest = digest
			}
		}
	}
	if err != nil || t.digest == nil {
		return t, errors.New("temp_url_sig must be an HMAC with SHA-1, SHA-256 or SHA-512, in hexadecimal or as DIGEST:BASE64")
	}
	return t, nil
}

// Use is a request that presents a TempURL.
type Use struct {
	Method, User string
	Path         Path
	Remote       string // IP address
	Time         time.Time
}

// Allows reports whether one of the keys signed the URL for this use. A URL for GET,
// PUT or POST also allows HEAD.
func (t TempURL) Allows(u Use, keys []string) bool {
	if u.Path.Object == "" || !strings.HasPrefix(u.Path.Object, t.prefix) || u.Time.After(t.expires) || !t.allowsAddress(u.Remote) {
		return false
	}
	path, first := AccountPrefix+u.User+u.Path.String(), ""
	if t.byPrefix {
		path = "prefix:" + AccountPrefix + u.User + "/" + u.Path.Container + "/" + t.prefix
	}
	if t.ipRange != "" {
		first = "ip=" + t.ipRange + "\n"
	}
	methods := []string{u.Method}
	if u.Method == http.MethodHead {
		methods = append(methods, http.MethodGet, http.MethodPut, http.MethodPost)
	}
	return slices.ContainsFunc(keys, func(key string) bool {
		return key != "" && slices.ContainsFunc(methods, func(method string) bool {
			mac := hmac.New(t.digest, []byte(key))
			mac.Write(fmt.Appendf(nil, "%s%s\n%d\n%s", first, method, t.expires.Unix(), path))
			return hmac.Equal(mac.Sum(nil), t.signature)
		})
	})
}

func (t TempURL) allowsAddress(remote string) bool {
	if t.ipRange == "" {
		return true
	}
	addr, err := netip.ParseAddr(remote)
	if err != nil {
		return false
	}
	if network, err := netip.ParsePrefix(t.ipRange); err == nil {
		return network.Contains(addr.Unmap())
	}
	only, err := netip.ParseAddr(t.ipRange)
	return err == nil && only == addr.Unmap()
}
