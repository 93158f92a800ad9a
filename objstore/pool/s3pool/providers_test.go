package s3pool

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

func mockProvider(t *testing.T, respond func(*http.Request) (status int, body string)) *Store {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, body := respond(r)
		w.WriteHeader(status)
		if _, err := io.WriteString(w, body); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)
	s, err := Type().Open(t.Context(), map[string]string{"endpoint": server.URL, "bucket": "mail", "access_key": "a", "secret_key": "b", "path_style": "true"})
	if err != nil {
		t.Fatal(err)
	}
	return s.(*Store)
}

func TestForeignVersionListingFails(t *testing.T) {
	const latest = "<Version><Key>a</Key><Generation>2</Generation><IsLatest>true</IsLatest></Version>"
	for name, fields := range map[string]string{
		"generation markers": "<IsTruncated>true</IsTruncated><NextMarker>a</NextMarker><NextGenerationMarker>2</NextGenerationMarker>",
		"repeated page":      "<IsTruncated>true</IsTruncated><NextKeyMarker>a</NextKeyMarker>",
		"old generation":     "<Version><Key>a</Key><Generation>1</Generation><IsLatest>false</IsLatest></Version>",
	} {
		s := mockProvider(t, func(*http.Request) (int, string) {
			return http.StatusOK, "<ListBucketResult>" + fields + latest + "</ListBucketResult>"
		})
		seen := 0
		err := pool.EachVersion(t.Context(), s, "", func(pool.Version) bool { seen++; return seen < 10 })
		if err == nil || errors.Is(err, objstore.Unsupported) {
			t.Errorf("%s: %d versions, %v", name, seen, err)
		}
	}
}

func TestThrottlingIsNotLackOfSupport(t *testing.T) {
	for _, status := range []int{http.StatusBadRequest, http.StatusForbidden} {
		s := mockProvider(t, func(*http.Request) (int, string) {
			return status, "<Error><Code>RequestRateLimitExceeded</Code></Error>"
		})
		_, lockErr := s.DefaultLock(t.Context())
		_, _, listErr := s.ListVersions(t.Context(), "", "")
		for i, err := range []error{lockErr, listErr, s.ExtendLock(t.Context(), "a", pool.Lock{}), s.Put(t.Context(), "a", nil)} {
			if _, ok := pool.IsThrottled(err); !ok || errors.Is(err, objstore.Unsupported) {
				t.Errorf("request %d with status %d: %v", i, status, err)
			}
		}
	}
}
