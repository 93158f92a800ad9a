package status

import (
	"slices"
	"testing"
)

func TestDamageIsLostOnlyIfConfirmed(t *testing.T) {
	for name, c := range map[string]struct {
		report Report
		want   []string
	}{
		"no damage":       {Report{Scrub: &ScrubReport{}}, nil},
		"lost":            {Report{Bad: 2, Scrub: &ScrubReport{Lost: 2}}, []string{CodeDamage}},
		"partly lost":     {Report{Bad: 2, Scrub: &ScrubReport{Lost: 1}}, []string{CodeDamage, CodeUnrepaired}},
		"failed OSD":      {Report{Bad: 2, Failure: "EIO", Scrub: &ScrubReport{Lost: 2}}, []string{CodeUnrepaired}},
		"earlier release": {Report{Bad: 2}, []string{CodeUnrepaired}},
	} {
		st := &Status{OSDs: []OSDStatus{{Report: &c.report}}}
		st.checkDamage()
		var got []string
		for _, check := range st.Checks {
			got = append(got, check.Code)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
