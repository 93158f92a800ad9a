package doctor

import (
	"testing"

	"pillarbox/mon"
	"pillarbox/objstore"
)

func TestWitnessNeedsTierRule(t *testing.T) {
	s := store{status: &mon.Status{OSDs: []mon.OSDStatus{{OSDInfo: objstore.OSDInfo{Witness: true, In: true}}}}}
	var without, with Result
	s.checkWitnessTier(&without)
	s.tier.Set(objstore.TierRule{Dir: objstore.VolumeRoot(objstore.RootVolume), Pool: 1, Seconds: 1})
	s.checkWitnessTier(&with)
	if len(without.Findings) != 1 || len(with.Findings) != 0 {
		t.Errorf("without a rule: %+v; with one: %+v", without, with)
	}
}
