package client_test

import (
	"fmt"
	"testing"

	"pillarbox/objstore"
)

func TestPrefetch(t *testing.T) {
	for _, tc := range []struct {
		name           string
		files, lookups int
	}{
		{"small directory", 10, 0},
		{"large directory", 40, 8 + 1}, // the names after the first 32, and the absent one
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newReleaseTest(t)
				inos := make([]objstore.Ino, tc.files)
				for i := range inos {
					res, err := r.client.Apply(t.Context(), objstore.Create{Parent: r.account, Name: fmt.Sprint("file", i), Mode: objstore.ModeRegular}, objstore.Committed)
					want(t, err, nil)
					inos[i] = res.Attr.Ino
				}
				r.changeAfter(idleTime, 1)
				lookups, listings := r.leader.count("Lookup"), r.leader.count("ReadDir")
				for i, ino := range inos {
					attr, err := r.client.Lookup(t.Context(), r.account, fmt.Sprint("file", i))
					if err != nil || attr.Ino != ino {
						t.Fatalf("file%d is inode %v (%v), want %v", i, attr.Ino, err, ino)
					}
				}
				_, err := r.client.Lookup(t.Context(), r.account, "absent")
				want(t, err, objstore.NotFound)
				lookups, listings = r.leader.count("Lookup")-lookups, r.leader.count("ReadDir")-listings
				if lookups != tc.lookups || listings != 1 {
					t.Errorf("%d lookups and %d listings reached the leader, want %d and 1", lookups, listings, tc.lookups)
				}
			})
		})
	}
}
