package main

import "testing"

func TestSwitchValuesAfterDashO(t *testing.T) {
	for item, want := range map[string]bool{"dirsync": true, "dirsync=1": true, "dirsync=on": true, "dirsync=false": false, "sync=off": false} {
		if o, err := parsed("-o", "data=/srv,"+item); err != nil || o.Stack.DirSync != want {
			t.Errorf("-o %s: %+v, %v", item, o, err)
		}
	}
	for _, item := range []string{"dirsync=maybe", "ro=false", "nosuid=0"} {
		if _, err := parsed("-o", "data=/srv,"+item); exitCode(err) != exitUsage {
			t.Errorf("-o %s: %v", item, err)
		}
	}
}
