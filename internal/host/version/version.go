// Package version identifies the running program.
package version

import "runtime/debug"

// release is replaced by the linker in packages.
var release = "0.8.0-dev"

// String returns the release and, for a build from a checkout, its commit.
func String() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return release
	}
	var rev, dirty string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision" && len(s.Value) >= 12:
			rev = "+" + s.Value[:12]
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = ".dirty"
		}
	}
	if rev == "" {
		return release
	}
	return release + rev + dirty
}
