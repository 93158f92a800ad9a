package volume

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// countingView counts the keys that are read.
type countingView struct {
	View
	keys int
}

func (c *countingView) Get(key []byte) ([]byte, error) {
	c.keys++
	return c.View.Get(key)
}

func (c *countingView) Scan(prefix, after []byte, fn func(key, value []byte) bool) error {
	return c.View.Scan(prefix, after, func(key, value []byte) bool {
		c.keys++
		return fn(key, value)
	})
}

func TestReadDirRangeMatchesSortedDirectory(t *testing.T) {
	rng, s := harness.Rand(t), newStore(t)
	text := func(alphabet string, n int) string {
		b := make([]byte, n)
		for i := range b {
			b[i] = alphabet[rng.IntN(len(alphabet))]
		}
		return string(b)
	}
	for range 600 {
		name, mode := text("a-.0\xff", 1+rng.IntN(5)), []uint32{objstore.ModeDir, objstore.ModeRegular}[rng.IntN(2)]
		if res, err := s.apply(objstore.Create{Parent: 1, Name: name, Mode: mode}); err == nil && len(name)%2 == 0 {
			s.must(objstore.SetXattr{Ino: res.Attr.Ino, Name: "user.name", Value: []byte(name)})
		}
	}
	all, err := ReadDir(&s.v, 1, 0, 1000, false)
	if err != nil || len(all) < 200 {
		t.Fatalf("%d entries, %v", len(all), err)
	}
	for range 3000 {
		r := objstore.DirRange{
			Dir: 1, From: text("a-./0\x00\xff", rng.IntN(6)), Prefix: text("a-./0", rng.IntN(3)),
			Limit: 1 + rng.IntN(20), PathOrder: rng.IntN(4) > 0, Xattr: "user.name",
		}
		var want, got []string
		for _, e := range all {
			if key := r.SortKey(e); key >= r.From && strings.HasPrefix(key, r.Prefix) {
				want = append(want, key)
			}
		}
		slices.Sort(want)
		view := &countingView{View: &s.v}
		page, err := ReadDirRange(view, r)
		for i, e := range page.Entries {
			got = append(got, r.SortKey(e))
			if value := strings.Repeat(e.Name, 1-len(e.Name)%2); e.Attr.Ino != e.Ino || string(page.Xattrs[i]) != value {
				t.Fatalf("%q has inode %v and attribute %q", e.Name, e.Attr.Ino, page.Xattrs[i])
			}
		}
		if err != nil || !slices.Equal(got, want[:min(len(want), r.Limit)]) || page.More != (len(want) > r.Limit) {
			t.Fatalf("%#v: %q, more %v, %v; want the start of %q", r, got, page.More, err, want)
		}
		if view.keys > 4*r.Limit+15 {
			t.Fatalf("%#v read %d keys", r, view.keys)
		}
	}
}

func TestReadDirRangeLimits(t *testing.T) {
	s := newStore(t)
	var file objstore.Ino
	for i := range 40 {
		file = s.file(1, strings.Repeat("f", i+1))
		s.must(objstore.SetXattr{Ino: file, Name: "user.large", Value: make([]byte, objstore.MaxXattr)})
	}
	page, err := ReadDirRange(&s.v, objstore.DirRange{Dir: 1, Limit: 100, Xattr: "user.large"})
	if err != nil || len(page.Entries) != rangeXattrBytes/objstore.MaxXattr || !page.More {
		t.Errorf("large attributes: %d entries, more %v, %v", len(page.Entries), page.More, err)
	}
	for r, want := range map[objstore.DirRange]error{
		{Dir: 1}: objstore.Invalid,
		{Dir: 1, Limit: objstore.MaxRangeEntries + 1}: objstore.Invalid,
		{Dir: file, Limit: 1}:                         objstore.NotDir,
		{Dir: file + 100, Limit: 1}:                   objstore.Stale,
	} {
		if _, err := ReadDirRange(&s.v, r); !errors.Is(err, want) {
			t.Errorf("%+v: %v, want %v", r, err, want)
		}
	}
}
