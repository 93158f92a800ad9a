package lease

import "testing"

func TestPinKeepsItsFirstGeneration(t *testing.T) {
	var none Pin
	if none.Expired(3) {
		t.Error("the zero Pin has expired")
	}
	if p := none.Or(0).Or(1); p.Expired(0) || !p.Expired(1) {
		t.Errorf("%+v is not pinned to generation 0", p)
	}
}
