package s3

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"pillarbox/cachefs"
	"pillarbox/objstore"
	"pillarbox/objstore/s3/objects"
)

const someTags = `<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>`

func (o *openBucket) succeed(method, target, body string) string {
	w := o.do(method, target, body)
	if w.Code >= http.StatusMultipleChoices {
		o.t.Errorf("%s %s: %d %s", method, target, w.Code, w.Body)
	}
	return w.Body.String()
}

// overlap starts second just before first stores a record, and lets it run as far as it can.
func (o *openBucket) overlap(first, second func()) {
	done := make(chan struct{})
	o.store.FailWith(func(_ string, subject any) error {
		if _, ok := subject.(objstore.SetXattr); ok {
			o.store.FailWith(nil)
			go func() { second(); close(done) }()
			synctest.Wait()
		}
		return nil
	})
	first()
	<-done
}

// rewrite changes the object k as a mount does.
func (o *openBucket) rewrite() {
	ctx, fs := o.t.Context(), o.NS.(memoryNamespace).FS
	a, err := fs.Lookup(ctx, o.Dir, "k")
	o.must(err)
	h, err := fs.Open(ctx, a.Ino)
	o.must(err)
	defer h.Release()
	_, err = h.Write(ctx, []byte("more"), a.Size, cachefs.WriteOptions{})
	o.must(err)
	o.must(h.Flush(ctx))
}

func TestOverlappingChangeKeepsLegalHold(t *testing.T) {
	for name, other := range map[string]func(*openBucket) func(){
		"write through a mount": func(o *openBucket) func() { return o.rewrite },
		"tags":                  func(o *openBucket) func() { return func() { o.succeed("PUT", "/b/k?tagging", someTags) } },
		"new ETag":              func(o *openBucket) func() { o.rewrite(); return func() { o.succeed("HEAD", "/b/k", "") } },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOpenBucket(t)
				o.Rec.Lock = &objects.LockConfig{}
				o.must(o.Save(t.Context()))
				o.succeed("PUT", "/b/k", "body")
				o.overlap(other(o), func() { o.succeed("PUT", "/b/k?legal-hold", `<LegalHold><Status>ON</Status></LegalHold>`) })
				if got := o.succeed("GET", "/b/k?legal-hold", ""); !strings.Contains(got, ">ON<") {
					t.Errorf("the hold was acknowledged, but is now %s", got)
				}
				if got := o.succeed("GET", "/b/k?tagging", ""); strings.Contains(got, "<Tag>") != (name == "tags") {
					t.Errorf("the tags are %s", got)
				}
			})
		})
	}
}

func TestOverlappingChangesOfBucket(t *testing.T) {
	for _, c := range []struct {
		target, body string
		want         int
	}{
		{"/b?versioning", `<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>`, http.StatusConflict},
		{"/b?tagging", someTags, http.StatusNoContent},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := newOpenBucket(t)
			o.overlap(func() { o.succeed("PUT", "/b?tagging", someTags) }, func() {
				if w := o.do("PUT", c.target, c.body); w.Code != c.want {
					t.Errorf("PUT %s: %d %s, want %d", c.target, w.Code, w.Body, c.want)
				}
			})
			o.succeed("GET", "/b?tagging", "")
		})
	}
}
