package main

import (
	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"pillarbox/internal/core/tuning"
	"pillarbox/internal/core/units"
)

// parseOSDMemory returns 0 for an empty value.
func parseOSDMemory(flag, value string) (int64, error) {
	if value == "" {
		return 0, nil
	}
	var host unix.Sysinfo_t
	if err := unix.Sysinfo(&host); err != nil {
		return 0, err
	}
	installed := host.Totalram * uint64(host.Unit)
	n, err := units.ParseSize(value)
	if err != nil || n < tuning.MinMemory || n > installed {
		return 0, usageError("--%s %q: must be a size between %s and this host's %s", flag, value, humanize.IBytes(tuning.MinMemory), humanize.IBytes(installed))
	}
	return int64(n), nil
}
