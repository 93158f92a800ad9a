package account

import (
	"path/filepath"
	"testing"

	"pillarbox/objstore/quota"
)

func FuzzName(f *testing.F) {
	for _, s := range []string{"example.org/alice", "../etc", "/a", "a/", "a/./b", "a/\x00", "a/\xff&\n", ""} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if _, err := ParseName(s); err == nil && (!filepath.IsLocal(s) || filepath.Clean(s) != s || s == ".") {
			t.Errorf("accepted %q", s)
		}
	})
}

func TestParseOwner(t *testing.T) {
	for text, want := range map[string]*Owner{"root": {0, 0}, "5000:5001": {5000, 5001}, "5000:root": {5000, 0}, "": nil, "-1:-1": nil, "4294967295:1": nil, "no such user": nil, "root:": nil} {
		if got, err := ParseOwner(text); (err == nil) != (want != nil) || err == nil && *got != *want {
			t.Errorf("%q is %v, %v", text, got, err)
		}
	}
}

func TestPercentRoundsDown(t *testing.T) {
	for used, want := range map[uint64]int{936: 93, 999: 99, 1000: 100} {
		if got := Percent(quota.Usage{Used: quota.Amount{Bytes: used}, Limit: quota.Amount{Bytes: 1000}}); got != want {
			t.Errorf("%d of 1000 is %d%%", used, got)
		}
	}
}
