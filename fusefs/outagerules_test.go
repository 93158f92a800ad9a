package fusefs

import "testing"

// A missing row would report an outage as EIO, which bounces mail.
func TestEveryRequestHasOutageRule(t *testing.T) {
	for op, rule := range outageRules {
		if rule.errno == 0 {
			t.Errorf("%s has no rule", opNames[op])
		}
	}
}
