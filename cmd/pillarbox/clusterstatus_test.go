package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func TestStatusShowsBytesLeft(t *testing.T) {
	var st monapi.Status
	const reports = `{"osds": [
		{"report": {"receiving": 2, "receiving_bytes": 1048576, "missing": 3, "missing_bytes": 2097152}},
		{"report": {"receiving": 1, "receiving_bytes": 2097152, "missing": 4, "missing_bytes": 3145728}}, {}]}`
	if err := json.Unmarshal([]byte(reports), &st); err != nil {
		t.Fatal(err)
	}
	var full, changes strings.Builder
	if err := writeCluster(&full, &st); err != nil {
		t.Fatal(err)
	}
	if err := writeChanges(&changes, &monapi.Status{}, &st, time.Now(), time.Second); err != nil {
		t.Fatal(err)
	}
	for _, out := range []string{full.String(), changes.String()} {
		for _, want := range []string{"3 metadata replicas to go (at least 3.0 MiB)", "7 chunks to go (5.0 MiB)"} {
			if !strings.Contains(out, want) {
				t.Errorf("%q is missing from:\n%s", want, out)
			}
		}
	}
}

func TestOSDDFEndsWithHost(t *testing.T) {
	var out strings.Builder
	if err := writeOSDDF(&out, &monapi.Status{OSDs: []monapi.OSDStatus{{OSDInfo: objstore.OSDInfo{Host: "s2"}}}}); err != nil {
		t.Fatal(err)
	}
	const want = "STATUS CLASS HOST 0 0.00000 0.00000 0 B 0 B 0.0 0 0 down, out - s2"
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.HasSuffix(got, want) {
		t.Errorf("%q does not end with %q", got, want)
	}
}
