package tier

import (
	"strings"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

func TestStalled(t *testing.T) {
	s := newFakeStore(t)
	s.apply(objstore.SetXattr{Ino: objstore.VolumeRoot(1), Name: seal.KeyAttr, Value: []byte("key")})
	for i, step := range []struct {
		leads bool
		query *objstore.ColdQuery
		want  string
	}{
		{true, nil, ""},
		{true, nil, "no mount"},
		{false, nil, ""},
		{true, &objstore.ColdQuery{}, ""},
		{true, &objstore.ColdQuery{}, "key file"},
		{true, &objstore.ColdQuery{HasKeys: true}, ""},
	} {
		s.clock.Advance(stallTime + time.Minute)
		if step.query != nil {
			if _, err := s.scheduler.Page(0, *step.query); err != nil {
				t.Fatal(err)
			}
		}
		if got := s.scheduler.Stalled(step.leads); !strings.Contains(got, step.want) || step.want == "" && got != "" {
			t.Errorf("step %d: got %q, want %q", i, got, step.want)
		}
	}
}
