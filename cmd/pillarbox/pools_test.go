package main

import (
	"regexp"
	"strings"
	"testing"

	"pillarbox/objstore"
)

func TestChunkSize(t *testing.T) {
	for text, want := range map[string]int{
		"65536": 65536, "64K": 65536, "256KiB": 262144, "512kb": 524288, "1M": 1048576, "4 MiB": 4194304,
		"": 0, "K": 0, "0": 0, "32K": 0, "100K": 0, "65537": 0, "8M": 0, "-1": 0, "1G": 0, "many": 0,
	} {
		if got, err := chunkSize(text); got != want || (err == nil) != (want != 0) {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
}

// The pools of two servers have the size 3, so that a third server needs no change.
func TestPoolListShowsCopiesOfTwoServers(t *testing.T) {
	cm := &objstore.Map{
		Flags: []string{objstore.FlagManualFailover},
		Pools: []objstore.Pool{{ID: 1, Name: "data", Kind: objstore.DataPool, Size: 3, MinSize: 2, PGs: 8}},
		OSDs:  []objstore.OSDInfo{{Host: "s1", Weight: 1, In: true}, {ID: 1, Host: "s2", Weight: 1, In: true}},
	}
	for _, want := range []string{"2", "3"} {
		var out strings.Builder
		if err := writePools(&out, cm); err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(`data +data +` + want + ` `).MatchString(out.String()) {
			t.Errorf("want %s copies on %d servers:\n%s", want, len(cm.OSDs), &out)
		}
		cm.OSDs = append(cm.OSDs, objstore.OSDInfo{ID: 2, Host: "s3", Weight: 1, In: true})
	}
}
