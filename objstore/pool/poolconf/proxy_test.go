package poolconf

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/pool/layer"
)

func TestProxyWithoutRouteIsAnOutage(t *testing.T) {
	for kind, format := range map[string]string{
		"s3":    `{"type": "s3", "endpoint": %q, "bucket": "mail", "access_key": "a", "secret_key": "b"}`,
		"azure": `{"type": "azure", "endpoint": %q, "container": "mail", "sas": "sig=a", "account": "a"}`,
		"swift": `{"type": "swift", "auth_url": %q, "auth_version": "1", "user": "a", "key": "b", "container": "mail"}`,
	} {
		t.Run(kind, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var requests atomic.Int32
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if requests.Add(1) > 3 { // ends the retries
					cancel()
				}
				http.NotFound(w, r)
			}))
			defer proxy.Close()
			s, err := openText(t, filepath.Join(t.TempDir(), "pool"), fmt.Sprintf(format, proxy.URL), layer.NewMetrics())
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Get(ctx, "00/body", 0, make([]byte, 1)); !errors.Is(err, objstore.Unavailable) || errors.Is(err, objstore.NotFound) {
				t.Errorf("got %v, want only Unavailable", err)
			}
		})
	}
}
