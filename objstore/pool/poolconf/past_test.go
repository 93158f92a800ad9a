package poolconf

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// pagedVersions lists one version per page. A version's content is its ID.
type pagedVersions struct {
	pool.VersionStore
	all []pool.Version
}

func (p pagedVersions) ListVersions(_ context.Context, prefix, from string) ([]pool.Version, string, error) {
	for i, _ := strconv.Atoi(from); i < len(p.all); i++ {
		if strings.HasPrefix(p.all[i].Name, prefix) {
			return p.all[i : i+1], strconv.Itoa(i + 1), nil
		}
	}
	return nil, "", nil
}

func (pagedVersions) GetVersion(_ context.Context, _, id string, _ int64, p []byte) error {
	copy(p, id)
	return nil
}

func TestPastStore(t *testing.T) {
	version := func(name string, at int64, id string) pool.Version {
		return pool.Version{Object: pool.Object{Name: name, Modified: time.Unix(at, 0)}, ID: id, Deleted: id == "-"}
	}
	versions := pagedVersions{all: []pool.Version{version("a", 5, "z"), version("a", 4, "-"), version("a", 3, "y"), version("a", 2, "x"), version("ab", 1, "w")}}
	for at, want := range map[int64]string{1: "-", 2: "x", 3: "y", 4: "-", 9: "z"} {
		s := &pastStore{versions: versions, at: time.Unix(at, 0), ids: map[string]string{}}
		got, wantNames, wantErr := []byte("-"), []string{"a", "ab"}, error(nil)
		if want == "-" {
			wantNames, wantErr = wantNames[1:], objstore.NotFound
		}
		if err := s.Get(t.Context(), "a", 0, got); string(got) != want || !errors.Is(err, wantErr) {
			t.Errorf("at %d: read %q, %v; want %q", at, got, err, want)
		}
		var names []string
		if err := pool.Each(t.Context(), s, func(o pool.Object) error { names = append(names, o.Name); return nil }); err != nil || !slices.Equal(names, wantNames) {
			t.Errorf("at %d: listed %q, %v", at, names, err)
		}
	}
}
