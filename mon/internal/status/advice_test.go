package status

import (
	"strings"
	"testing"

	"pillarbox/objstore"
)

func TestOutageNamesFailover(t *testing.T) {
	for _, in := range []bool{true, false} {
		cm := &objstore.Map{
			Flags: []string{objstore.FlagManualFailover},
			Pools: []objstore.Pool{{Kind: objstore.MetaPool, Size: 3, MinSize: 2, PGs: 8}},
			OSDs:  []objstore.OSDInfo{{Host: "a", Weight: 1, Up: true, In: true}, {ID: 1, Host: "b", Weight: 1, In: in}},
		}
		got := strings.Join(New(cm, map[int]Report{0: {}}).whyLeaderless(cm, 8), "\n")
		if !strings.Contains(got, "'pillarbox failover b'") || strings.Contains(got, "network") {
			t.Errorf("with in=%t: %s", in, got)
		}
	}
}
