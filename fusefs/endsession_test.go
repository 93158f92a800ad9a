package fusefs

import (
	"testing"

	"pillarbox/objstore"
)

func TestFailuresThatEndSession(t *testing.T) {
	for _, o := range []op{opLookup, opGetAttr, opOpen, opOpenDir, opReadDir, opReadDirPlus} {
		for kind, want := range map[objstore.Kind]bool{objstore.Unavailable: true, objstore.Fenced: true, objstore.NotFound: false, objstore.Stale: false} {
			if got := outageRules[o].endsSession(kind); got != want {
				t.Errorf("%s, %v: ends the session: %t, want %t", opNames[o], kind, got, want)
			}
		}
	}
	if outageRules[opRead].endsSession(objstore.Unavailable) {
		t.Error("an unavailable data pool ends the session")
	}
}
