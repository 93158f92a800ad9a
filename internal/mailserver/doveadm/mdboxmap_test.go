package doveadm

import (
	"slices"
	"strings"
	"testing"
)

const dumpedMap = `-- RECORDS: 2
RECORD: seq=1, uid=1, flags=0x00
 - ext 2 map       :            (010000001000000068000000)
                   : file_id = 1
 - ext 3 ref       :          2 (0200)

RECORD: seq=2, uid=2, flags=0x00
 - ext 2 map       :            (020000007800000000010000)
 - ext 3 ref       :          0 (0000)
`

func TestParseMap(t *testing.T) {
	if got, want := parseMap(dumpedMap), []Place{{1, 16, 104, true}, {2, 120, 256, false}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzParseMap(f *testing.F) {
	f.Add(dumpedMap)
	f.Fuzz(func(t *testing.T, dump string) {
		if places := parseMap(dump); len(places) > strings.Count(dump, " map ") {
			t.Errorf("%d entries", len(places))
		}
	})
}
