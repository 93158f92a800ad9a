package shipping

import (
	"strings"
	"time"

	"pillarbox/internal/core/units"
	"pillarbox/objstore/fault"
)

// ParseRetention parses --retention. It returns nil for "", and 0 for off.
func ParseRetention(value string) (*time.Duration, error) {
	switch d, ok := units.ParseRetention(value); {
	case value == "":
		return nil, nil
	case value == Off:
		return new(time.Duration), nil
	case ok:
		return &d, nil
	}
	return nil, fault.Usage.Errorf("--retention %q: must be a duration such as 36h or 30d, or off", value)
}

// ParseVerifyBudget parses --verify-budget. It returns nil for "". It refuses "off" and "none",
// which could mean either no limit or no downloads.
func ParseVerifyBudget(value string) (*int64, error) {
	switch size, err := units.ParseSize(value); {
	case value == "":
		return nil, nil
	case strings.EqualFold(value, "unlimited"):
		return new(int64(unlimited)), nil
	case err == nil && (size == 0 || !units.LacksUnit(value)):
		return new(int64(min(size, unlimited))), nil
	}
	return nil, fault.Usage.Errorf("--verify-budget %q: must be a size such as 200GiB, 0, or unlimited", value)
}

// ParseShipBodies parses --ship-bodies. It returns nil for "".
func ParseShipBodies(value string) (*bool, error) {
	switch value {
	case "":
		return nil, nil
	case "on", Off:
		return new(value != Off), nil
	}
	return nil, fault.Usage.Errorf("--ship-bodies %q: must be on or off", value)
}

// ParsePackAfter parses --pack-after. It returns 0 for off.
func ParsePackAfter(value string) (time.Duration, error) {
	if value == Off {
		return 0, nil
	}
	d, err := units.ParseDuration(value)
	if err != nil || d < time.Second {
		return 0, fault.Usage.Errorf("--pack-after %s: must be off, or a duration of 1s or more, such as 720h", value)
	}
	return d, nil
}
