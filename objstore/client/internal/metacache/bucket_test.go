package metacache

import (
	"testing"
	"time"

	"pillarbox/objstore"
)

func TestBucketRecord(t *testing.T) {
	const vol = 7
	c, s := newCache(1 << 20)
	top := objstore.VolumeRoot(vol)
	store := func(q Ticket, value string) { c.StoreXattr(q, s, top, objstore.S3BucketAttr, []byte(value)) }
	want := func(when, value string) {
		t.Helper()
		if got := c.BucketRecord(top, objstore.S3BucketAttr); string(got) != value {
			t.Errorf("%s: the cache has %q, want %q", when, got, value)
		}
	}
	changed := &objstore.Push{Volume: vol, Index: 5, Events: objstore.EventsOf(objstore.SetXattr{Ino: top}, objstore.Result{})}

	q := c.BeginRead(vol)
	c.BeginChange(vol)
	store(q, "old")
	want("beside an upload", "old")
	q = c.BeginRead(vol)
	c.Notify(changed, s)
	want("after an invalidation", "")
	store(q, "old")
	want("after an overtaken response", "")

	q, other := c.BeginRead(vol), c.BeginRead(vol)
	store(q, "old")
	store(other, "new")
	store(q, "old")
	want("after contradicting responses", "")

	store(c.BeginRead(vol), "new")
	c.EndChange(c.BeginChange(vol), s, objstore.SetXattr{Ino: top}, objstore.Result{Index: 6}, nil)
	want("after its own change", "")
	store(c.BeginRead(vol), "newer")
	s.Renew(time.Now().Add(-time.Hour))
	want("without a lease", "")
}

func TestFileChangeUpdatesNames(t *testing.T) {
	const vol = 7
	top, dir, ino := objstore.VolumeRoot(vol), objstore.MakeIno(vol, 3), objstore.MakeIno(vol, 4)
	put := objstore.PutFile{Path: objstore.FilePath{Top: top, Names: []string{"d", "a"}}}
	attr := objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Nlink: 1}
	for name, c := range map[string]struct {
		result        objstore.Result
		err           error
		absent, known bool
	}{
		"stored":            {result: objstore.Result{Attr: attr, Dir: dir, Index: 9}, known: true},
		"refused":           {err: objstore.Exist, absent: true, known: true},
		"in doubt":          {err: objstore.Unavailable},
		"from an older OSD": {result: objstore.Result{Attr: attr}},
	} {
		cache, s := newCache(1 << 20)
		cache.StoreLookup(cache.BeginRead(vol), s, dir, "a", objstore.DirEntry{}, true)
		cache.EndChange(cache.BeginChange(vol), s, put, c.result, c.err)
		if _, absent, known := cache.Lookup(dir, "a"); absent != c.absent || known != c.known {
			t.Errorf("%s: the name is absent %t, known %t", name, absent, known)
		}
	}
}
