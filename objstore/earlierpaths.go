package objstore

import (
	"slices"
	"strings"
)

// EarlierPathsAttr is the attribute of an account, or of a directory above accounts, that lists the paths
// from which it was renamed. They begin at the root of the store. The oldest is first, and a zero byte ends each.
const EarlierPathsAttr = LocalAttrPrefix + "earlier-paths"

// maxEarlierPaths keeps the attribute below MaxXattr.
const maxEarlierPaths = 15

// EarlierPaths parses the value of EarlierPathsAttr.
func EarlierPaths(value []byte) []string {
	return strings.FieldsFunc(string(value), func(r rune) bool { return r == 0 })
}

// AddEarlierPath returns the next value of EarlierPathsAttr. A full list keeps its first path and its latest ones.
func AddEarlierPath(value []byte, path string) []byte {
	paths := EarlierPaths(value)
	if !slices.Contains(paths, path) {
		paths = append(paths, path)
	}
	if len(paths) > maxEarlierPaths {
		paths = slices.Delete(paths, 1, 2)
	}
	return []byte(strings.Join(paths, "\x00") + "\x00")
}
