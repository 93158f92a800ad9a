package provider

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Quirk models a behavior of a provider that cannot run in tests. It handles a
// request in front of a real server, which is next.
type Quirk func(w http.ResponseWriter, r *http.Request, next http.Handler)

// WithQuirks returns settings that reach the same S3 or Swift server through a proxy with the quirks.
func WithQuirks(t *testing.T, settings map[string]string, quirks ...Quirk) map[string]string {
	t.Helper()
	setting := "endpoint"
	if settings[setting] == "" {
		setting = "auth_url"
	}
	origin, err := url.Parse(settings[setting])
	if err != nil {
		t.Fatal(err)
	}
	// The Host header stays: S3 signs it, and Swift derives the storage URL from it.
	var handler http.Handler = &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = origin.Scheme, origin.Host }}
	for _, quirk := range quirks {
		next := handler
		handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { quirk(w, r, next) })
	}
	proxy := httptest.NewServer(handler)
	t.Cleanup(proxy.Close)
	settings = maps.Clone(settings)
	settings[setting] = proxy.URL + origin.Path
	return settings
}

func s3Error(w http.ResponseWriter, status int, code string) {
	http.Error(w, "<Error><Code>"+code+"</Code><Message>modeled</Message></Error>", status)
}

func record(r *http.Request, next http.Handler) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	next.ServeHTTP(response, r)
	return response
}

func replay(w http.ResponseWriter, response *httptest.ResponseRecorder) {
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	_, _ = w.Write(response.Body.Bytes()) // the client reports a failure
}

// NeedsContentMD5 models batch deletes on Dell ECS and older MinIO. It also denies
// single deletes, so that a driver cannot pass by falling back to them.
func NeedsContentMD5(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if r.Method == http.MethodDelete {
		s3Error(w, http.StatusForbidden, "AccessDenied")
		return
	}
	if r.URL.Query().Has("delete") {
		body, err := io.ReadAll(r.Body)
		sum := md5.Sum(body)
		if err != nil || r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]) || r.Header.Get("X-Amz-Checksum-Crc32") != "" {
			s3Error(w, http.StatusBadRequest, "MissingContentMD5")
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	next.ServeHTTP(w, r)
}

// Google models Google Cloud Storage: it rewrites Accept-Encoding and lacks batch deletes.
func Google(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if r.URL.Query().Has("delete") {
		s3Error(w, http.StatusBadRequest, "NotImplemented")
		return
	}
	r.Header.Set("Accept-Encoding", r.Header.Get("Accept-Encoding")+",gzip(gfe)")
	next.ServeHTTP(w, r)
}

// NoListBucket models Amazon S3 with a policy that lacks s3:ListBucket.
func NoListBucket(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if response := record(r, next); response.Code == http.StatusNotFound || r.URL.Query().Has("list-type") {
		s3Error(w, http.StatusForbidden, "AccessDenied")
	} else {
		replay(w, response)
	}
}

// ShortPages models the Swift API of Ceph's gateway, which may list fewer objects than requested.
func ShortPages(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if query := r.URL.Query(); query.Has("limit") {
		query.Set("limit", "70")
		r.URL.RawQuery = query.Encode()
	}
	next.ServeHTTP(w, r)
}

// LostContainerLookup models a Swift proxy that fails to look up the container for the first upload.
func LostContainerLookup() Quirk {
	var failed atomic.Bool
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == http.MethodPut && !failed.Swap(true) {
			http.NotFound(w, r)
			return
		}
		next.ServeHTTP(w, r)
	}
}

// StaleReplica models a Swift replica that misses overwrites, and serves all reads without X-Newest.
func StaleReplica() Quirk {
	var first sync.Map // path to []byte
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if body, ok := first.Load(r.URL.Path); ok && r.Method == http.MethodGet && !strings.EqualFold(r.Header.Get("X-Newest"), "true") {
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body.([]byte)))
			return
		}
		if r.Method == http.MethodPut {
			body, _ := io.ReadAll(r.Body) // the server rejects a short one
			first.LoadOrStore(r.URL.Path, body)
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		next.ServeHTTP(w, r)
	}
}
