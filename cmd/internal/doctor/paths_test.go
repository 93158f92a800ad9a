package doctor

import (
	"os"
	"testing"
)

func TestUnreachablePathIsNotDenied(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("loop", dir+"/loop"); err != nil { // stat fails, as it does in an outage
		t.Fatal(err)
	}
	var r Result
	if !denied(t.Context(), nil, "-w", dir+"/absent", &r) || len(r.Unknown) > 0 {
		t.Errorf("an absent path gives %+v", r)
	}
	if denied(t.Context(), nil, "-w", dir+"/loop", &r) || len(r.Unknown) != 1 {
		t.Errorf("an unreachable path gives %+v", r)
	}
}
