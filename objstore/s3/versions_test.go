package s3

import (
	"context"
	"encoding/xml"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/storetest"
	"pillarbox/objstore"
	"pillarbox/objstore/s3/objects"
)

// memoryNamespace adapts a cachefs.FS over an in-memory store.
type memoryNamespace struct{ *cachefs.FS }

type memoryFile struct{ *cachefs.Handle }

func (f memoryFile) Write(ctx context.Context, p []byte, off uint64) (int, error) {
	return f.Handle.Write(ctx, p, off, cachefs.WriteOptions{})
}

func (n memoryNamespace) Open(ctx context.Context, ino objstore.Ino) (objects.File, error) {
	h, err := n.FS.Open(ctx, ino)
	return memoryFile{h}, err
}

func (n memoryNamespace) Create(ctx context.Context, c objstore.Create) (objstore.Attr, objects.File, error) {
	a, h, err := n.FS.Create(ctx, c)
	return a, memoryFile{h}, err
}

func (n memoryNamespace) SetMtime(ctx context.Context, ino objstore.Ino, mtime int64) error {
	_, err := n.SetAttr(ctx, objstore.SetAttr{Ino: ino, Set: objstore.SetMtime, Mtime: mtime}, false, cachefs.Caller{})
	return err
}

func (n memoryNamespace) PutFile(ctx context.Context, c objstore.PutFile, data []byte) (objstore.Result, error) {
	return cachefs.PutFile(ctx, n.FS, c, data)
}

func (n memoryNamespace) RemoveFile(ctx context.Context, c objstore.RemoveFile) (objstore.Result, error) {
	return cachefs.RemoveFile(ctx, n.FS, c)
}

// openBucket is a versioned bucket that anonymous requests may use.
type openBucket struct {
	*objects.Bucket
	t     *testing.T
	g     *Gateway
	store *storetest.Store
}

func newOpenBucket(t *testing.T) *openBucket {
	t.Helper()
	o := &openBucket{t: t, store: storetest.New()}
	log := slog.New(slog.DiscardHandler)
	fs, err := cachefs.New(o.store, cachefs.Options{Log: log})
	o.must(err)
	t.Cleanup(func() { o.must(fs.Close()) })
	o.g = New(memoryNamespace{fs}, Options{Users: one{}, Log: log})
	_, err = fs.Make(t.Context(), objstore.Create{Parent: objects.TopDir, Name: "b", Mode: objstore.ModeDir | 0o700})
	o.must(err)
	o.Bucket, err = o.g.store.LoadBucket(t.Context(), "b")
	o.must(err)
	o.Rec.Owner = alice.ID
	o.Rec.Policy = []byte(`{"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":["arn:aws:s3:::b","arn:aws:s3:::b/*"]}]}`)
	o.setVersioning("Enabled")
	return o
}

func (o *openBucket) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *openBucket) setVersioning(state string) {
	o.Rec.Versioning = state
	o.must(o.Save(o.t.Context()))
	bound, err := o.g.store.LoadBucket(o.t.Context(), "b") // the first load rewrites the record
	o.must(err)
	o.Bucket = bound
}

func (o *openBucket) do(method, target, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	o.g.ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	return w
}

// drain deletes the latest version until none is left, and returns the bodies that GET served.
func (o *openBucket) drain() (bodies []string) {
	o.t.Helper()
	for range 20 {
		w := o.do("GET", "/b/d/k", "")
		id := w.Header().Get("X-Amz-Version-Id")
		if id == "" {
			if empty, err := o.IsEmpty(o.t.Context()); err != nil || !empty {
				o.t.Errorf("names are left after the last version was deleted (%v)", err)
			}
			return bodies
		}
		var list struct{ Contents []struct{ Key string } }
		o.must(xml.Unmarshal(o.do("GET", "/b", "").Body.Bytes(), &list))
		if (len(list.Contents) == 1) != (w.Code == http.StatusOK) {
			o.t.Errorf("GET returns %d, but the listing has %v", w.Code, list.Contents)
		}
		if w.Code == http.StatusOK {
			bodies = append(bodies, w.Body.String())
		}
		if w := o.do("DELETE", "/b/d/k?versionId="+id, ""); w.Code != http.StatusNoContent {
			o.t.Fatalf("delete %s: %s", id, w.Body)
		}
	}
	o.t.Fatalf("deleted versions keep coming back: %v", bodies)
	return nil
}

// TestInterruptedVersionChange stops a change at each of its steps, as a killed gateway
// would. The key must hold the versions from before or from after the change.
func TestInterruptedVersionChange(t *testing.T) {
	for _, c := range []struct {
		name, method      string
		marker, suspended bool
		byID              bool
		after             string
	}{
		{name: "put", method: "PUT", after: "new 2 1 null"},
		{name: "add marker", method: "DELETE", after: "2 1 null"},
		{name: "delete latest", method: "DELETE", byID: true, after: "1 null"},
		{name: "delete marker", method: "DELETE", byID: true, marker: true, after: "2 1 null"},
		{name: "replace null", method: "PUT", suspended: true, after: "new 2 1"},
		{name: "add null marker", method: "DELETE", suspended: true, after: "2 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			for steps, finished := int64(0), false; !finished; steps++ {
				o := newOpenBucket(t)
				o.setVersioning("")
				o.do("PUT", "/b/d/k", "null")
				o.setVersioning("Enabled")
				o.do("PUT", "/b/d/k", "1")
				last := o.do("PUT", "/b/d/k", "2")
				if c.marker {
					last = o.do("DELETE", "/b/d/k", "")
				}
				if c.suspended {
					o.setVersioning("Suspended")
				}
				target := "/b/d/k"
				if c.byID {
					target += "?versionId=" + last.Header().Get("X-Amz-Version-Id")
				}
				var made atomic.Int64
				o.store.FailWith(func(_ string, change any) error {
					switch change.(type) {
					case objstore.Link, objstore.Remove:
						if made.Add(1) > steps {
							return objstore.Unavailable
						}
					}
					return nil
				})
				finished = o.do(c.method, target, "new").Code < 300
				o.store.FailWith(nil)
				if got := strings.Join(o.drain(), " "); got != c.after && (finished || got != "2 1 null") {
					t.Fatalf("after %d steps (finished: %v) the versions are %q, want %q", steps, finished, got, c.after)
				}
			}
		})
	}
}

// TestLifecycleRechecks applies rules to a listing that requests have outdated.
func TestLifecycleRechecks(t *testing.T) {
	for _, c := range []struct{ rule, method, want string }{
		{"<Expiration><Days>1</Days></Expiration>", "PUT", "new"},
		{"<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>", "DELETE", "1"},
	} {
		o := newOpenBucket(t)
		var rules lifecycleXML
		o.must(xml.Unmarshal([]byte("<LifecycleConfiguration><Rule><Status>Enabled</Status>"+c.rule+"</Rule></LifecycleConfiguration>"), &rules))
		o.do("PUT", "/b/d/k", "1")
		target := "/b/d/k?versionId=" + o.do("PUT", "/b/d/k", "2").Header().Get("X-Amz-Version-Id")
		h, err := o.Snapshot(t.Context(), "d/k")
		o.must(err)
		l := &Lifecycle{Gateway: o.g, Day: time.Nanosecond}
		q := &objects.Guard{Bucket: o.Bucket, Caller: objects.Caller{Ctx: t.Context(), Now: time.Now(), User: alice}}
		if remove, expire := l.expired(q, rules.Rules, "d/k", h.Versions); len(remove) == 0 && !expire {
			t.Fatalf("%s expires nothing", c.rule)
		}
		if c.method == "PUT" {
			target = "/b/d/k"
		}
		o.do(c.method, target, "new")
		o.must(l.object(q, rules.Rules, "d/k", h.Versions))
		if w := o.do("GET", "/b/d/k", ""); w.Body.String() != c.want {
			t.Errorf("%s: GET returns %d %s, want %s", c.rule, w.Code, w.Body, c.want)
		}
	}
}

func TestVersionOrderIgnoresClockSkew(t *testing.T) {
	ahead := &objects.Version{Object: objects.Object{Version: objects.VersionAt(time.Now().Add(time.Hour).UnixNano()) + "00000000"}}
	ids := []string{(&objects.Bucket{}).NextVersion(ahead), ahead.Version}
	if !slices.IsSorted(ids) {
		t.Errorf("the new version sorts as the older one: %v", ids)
	}
}

func TestOversizedConfigurationIsRefused(t *testing.T) {
	o := newOpenBucket(t)
	put := func(rules int) *httptest.ResponseRecorder {
		rule := "<Rule><Prefix>logs/2026/</Prefix><Status>Enabled</Status><Expiration><Days>30</Days></Expiration></Rule>"
		return o.do("PUT", "/b?lifecycle", "<LifecycleConfiguration>"+strings.Repeat(rule, rules)+"</LifecycleConfiguration>")
	}
	if w := put(300); w.Code != http.StatusOK {
		t.Fatalf("300 rules: %d %s", w.Code, w.Body)
	}
	if w := put(maxRules); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "the limit is 65536") {
		t.Errorf("%d rules: %d %s", maxRules, w.Code, w.Body)
	}
	if n := strings.Count(o.do("GET", "/b?lifecycle", "").Body.String(), "<Rule>"); n != 300 {
		t.Errorf("%d rules are left, want 300", n)
	}
}
