package mon

import (
	"errors"
	"os"
	"testing"

	"pillarbox/mon/internal/db"
	"pillarbox/objstore"
)

func TestSealedMapFixture(t *testing.T) {
	stored, err := os.ReadFile("testdata/map-3.value")
	must(t, err)
	cm, err := parseMap(stored)
	if err != nil || len(cm.LostGroups) == 0 {
		t.Fatalf("the fixture gives %+v, %v", cm, err)
	}
	for _, c := range []struct {
		daemonFormat int
		envelope     byte
		want         error
	}{
		{objstore.HistoryFormat, db.ValueFormat, nil},
		{objstore.LossesFormat, db.LossesFormat, nil},
		{objstore.MapFormat + 1, db.LossesFormat, objstore.Unsupported},
	} {
		cm.DaemonFormat, cm.LostGroups = c.daemonFormat, nil
		sealed, err := db.SealMap(cm)
		must(t, err)
		if _, err := parseMap([]byte(sealed)); sealed[0] != c.envelope || !errors.Is(err, c.want) {
			t.Errorf("daemon format %d: envelope %d, %v", c.daemonFormat, sealed[0], err)
		}
	}
}
