package poolconf

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
)

func write(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func openText(t *testing.T, path, text string, m *layer.Metrics) (pool.Store, error) {
	t.Helper()
	l, err := Load(write(t, path, text))
	if err != nil {
		return nil, err
	}
	return l.Open(t.Context(), "", m)
}

const typed = "{\n\"bucket\": \"mail\",\n\"path_style\": true,\n\"prefix\": 2026, \"region\": null\n}\n"

func TestFileAsPeopleTypeIt(t *testing.T) {
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(typed)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"bucket": "mail", "path_style": "true", "prefix": "2026", "region": ""}
	for _, text := range []string{typed, "\ufeff" + typed, strings.ReplaceAll(typed, "\n", "\r\n"), wide} {
		if got, err := parse([]byte(text)); err != nil || !maps.Equal(got, want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func TestErrorsNameTheSettingOrLine(t *testing.T) {
	const head = "{\"type\": \"s3\", \"bucket\": \"mail\",\n"
	for text, want := range map[string]string{
		"":                                       "line 1: expected a JSON object",
		`{"bucket": "mail"}`:                     `has no "type"`,
		`{"type": "s3"}`:                         "no bucket",
		head + "}":                               `line 2: after setting "bucket"`,
		head + `"sse": "a" "region": "b"}`:       `line 2: after setting "sse"`,
		head + `"sse": "a"`:                      "line 2: the closing brace is missing",
		head + `"secret_key": hunter2}`:          `line 2: setting "secret_key"`,
		head + `"secret_key": “hunter2”}`:        `line 2: setting "secret_key"`,
		head + `"secret_key": ["hunter2"]}`:      `line 2: setting "secret_key"`,
		head + `"bucket": "other"}`:              `line 2: setting "bucket" appears twice`,
		head + "\"sse\": \"a\"},\n\"prefix\": 1": "line 2: more settings follow",
		head + `"pathstyle": true}`:              `unknown setting "pathstyle" (this pool type has access_key,`,
		head + `"endpoint": "s3.example.net"}`:   `setting "endpoint": must be a URL`,
		head + `"storage_class": "GLACIER"}`:     `setting "storage_class": objects in the archive class`,
		head + `"access_key": "hunter2"}`:        `needs "secret_key"`,
	} {
		_, err := openText(t, filepath.Join(t.TempDir(), "pool"), text, layer.NewMetrics())
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// FuzzParse checks that an object of strings means what it means to encoding/json.
func FuzzParse(f *testing.F) {
	f.Add([]byte(typed))
	f.Add([]byte(`{"a": "b\u00e9", "": ""}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := parse(b)
		var want map[string]string
		if err == nil && json.Unmarshal(b, &want) == nil && !maps.Equal(got, want) {
			t.Fatalf("%q: got %q, want %q", b, got, want)
		}
	})
}

// provider accepts uploads to the location "mail" with the token "new", in the
// protocols of S3 and Azure. It reports each upload's storage class.
func provider(t *testing.T) (url string, classes chan string) {
	classes = make(chan string, 10)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sig := r.URL.Query().Get("sig")
		fail := func(status int, s3, azure string) {
			w.Header().Set("X-Ms-Error-Code", azure)
			http.Error(w, "<Error><Code>"+s3+"</Code></Error>", status)
		}
		switch {
		case sig == "old":
			fail(http.StatusForbidden, "", "AuthenticationFailed")
		case r.Header.Get("X-Amz-Security-Token") == "old":
			fail(http.StatusBadRequest, "ExpiredToken", "")
		case !strings.HasPrefix(r.URL.Path, "/mail/"):
			fail(http.StatusNotFound, "NoSuchBucket", "ContainerNotFound")
		default:
			classes <- r.Header.Get("X-Amz-Storage-Class") + r.Header.Get("X-Ms-Access-Tier")
			w.Header().Set("X-Amz-Version-Id", "1")
			w.Header().Set("X-Ms-Version-Id", "1")
			w.WriteHeader(http.StatusCreated)
		}
	}))
	t.Cleanup(srv.Close)
	return srv.URL, classes
}

func TestS3AndAzure(t *testing.T) {
	for kind, format := range map[string]string{
		"s3":    `{"type": "s3", "endpoint": %q, "bucket": %q, "session_token": %q, "allow_versioning": %v, "access_key": "a", "secret_key": "b", "storage_class": "Cool"}`,
		"azure": `{"type": "azure", "endpoint": %q, "container": %q, "sas": "sig=%s", "allow_versioning": %v, "account": "a", "access_tier": "Cool"}`,
	} {
		t.Run(kind, func(t *testing.T) {
			url, classes := provider(t)
			path, m := filepath.Join(t.TempDir(), "pool"), layer.NewMetrics()
			open := func(location, token string, versioning bool) pool.Store {
				t.Helper()
				s, err := openText(t, path, fmt.Sprintf(format, url, location, token, versioning), m)
				if err != nil {
					t.Fatal(err)
				}
				return s
			}
			data := []byte("x")
			err := open("misspelt", "new", false).Get(t.Context(), "a", 0, data)
			if err == nil || errors.Is(err, objstore.NotFound) || !strings.Contains(err.Error(), `"misspelt" does not exist`) {
				t.Errorf("misspelt location: %v", err)
			}

			s := open("mail", "old", false)
			if err := s.Create(t.Context(), "a", data); !errors.Is(err, objstore.NotPermitted) {
				t.Errorf("expired token: %v", err)
			}
			write(t, path, fmt.Sprintf(format, url, "elsewhere", "new", false)) // only the token may take effect
			body := pool.Name(objstore.ChunkID{Ino: 1})
			for name, want := range map[string]string{"meta/00000001/manifest": "", "parts/00/a": "", body: "Cool", pool.BackupBodies + body: "Cool"} {
				if err := s.Put(t.Context(), name, data); err != nil {
					t.Fatalf("renewed token: %v", err)
				}
				if got := <-classes; got != want {
					t.Errorf("%s has class %q, want %q", name, got, want)
				}
			}

			if err := m.Pools()[0].Problem(); err == nil || !strings.HasPrefix(err.Error(), "POOL_VERSIONED") {
				t.Errorf("versioned: %v", err)
			}
			if err := errors.Join(open("mail", "new", true).Put(t.Context(), "a", data), m.Pools()[0].Problem()); err != nil {
				t.Errorf("allow_versioning: %v", err)
			}
			if o, err := Public("", path); err != nil || o.Settings[pool.AllowVersioning] != "" {
				t.Errorf("settings for the cluster map: %v, %v", o, err)
			}
		})
	}
}
