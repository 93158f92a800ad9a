package discard

import (
	"errors"
	"testing"

	"pillarbox/objstore"
)

func TestOverrides(t *testing.T) {
	loss := errors.New("mail")
	for _, g := range All {
		if g.Check(nil, false) != nil || !errors.Is(g.Check(loss, false), loss) || (g.Check(loss, true) == nil) != (g.Override != "") {
			t.Errorf("the guard of %q does not refuse exactly the losses without an override", g.Commands)
		}
	}
	for _, c := range []struct {
		hold    objstore.Hold
		refused bool
	}{
		{objstore.Hold{Seconds: 1, Locked: true}, true},
		{objstore.Hold{Seconds: 1}, false},
		{objstore.Hold{Until: 1, Locked: true}, false},
	} {
		if err := RemovePool.CheckReadable(loss, objstore.Holds{c.hold}, true); (err != nil) != c.refused {
			t.Errorf("with the hold %+v: %v", c.hold, err)
		}
	}
}
