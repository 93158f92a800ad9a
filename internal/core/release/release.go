// Package release compares the versions that programs state.
package release

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Oldest is the earliest release whose programs can run beside this one.
const Oldest = "0.7"

// Before reports whether version a is an earlier release than b. A development build precedes
// its release, and builds of one release are equal. It is false if either is not a version.
func Before(a, b string) bool {
	x, okA := parse(a)
	y, okB := parse(b)
	return okA && okB && slices.Compare(x[:], y[:]) < 0
}

// TooOld reports whether a version precedes Oldest.
func TooOld(version string) bool { return Before(version, Oldest) }

// parse returns the three numbers, and -1 for a development build.
func parse(version string) (n [4]int, ok bool) {
	version, _, _ = strings.Cut(version, "+")
	count, _ := fmt.Sscanf(version, "%d.%d.%d", &n[0], &n[1], &n[2]) // the third is optional
	if strings.ContainsAny(version, "-~") {
		n[3] = -1
	}
	return n, count >= 2
}

// Label names a program with its version.
func Label(name, version string) string {
	return fmt.Sprintf("%s (%s)", name, cmp.Or(version, "unknown version"))
}
