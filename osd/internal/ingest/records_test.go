package ingest

import (
	"reflect"
	"testing"
)

func FuzzLaneRecord(f *testing.F) {
	f.Add(laneRecord{1, 2, 3, 64, true, []byte("position")}.encode())
	f.Add([]byte("short"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if l := parseLane(b); len(b) >= laneHead && !reflect.DeepEqual(parseLane(l.encode()), l) {
			t.Errorf("%x does not survive encoding: %+v", b, l)
		}
	})
}
