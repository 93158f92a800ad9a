package mon

import "testing"

func TestEarlyElectionIsNotLogged(t *testing.T) {
	for message, want := range map[string]bool{
		"58a8 cannot campaign at term 2 since there are still pending configuration changes to apply": true,
		"58a8 is unpromotable and can not campaign":                                                   false,
	} {
		if noise(message) != want {
			t.Errorf("%q is dropped: %v, want %v", message, !want, want)
		}
	}
}
