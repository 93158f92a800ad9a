package objstore

import (
	"fmt"
	"slices"

	"pillarbox/objstore/crush"
)

// DeviceClass is the kind of an OSD's disk. A pool with a class is placed only on
// OSDs of that class.
type DeviceClass string

// The device classes.
const (
	NoClass DeviceClass = "" // of a pool: any OSD will do
	SSD     DeviceClass = "ssd"
	HDD     DeviceClass = "hdd"
)

// ParseDeviceClass accepts "ssd" and "hdd".
func ParseDeviceClass(s string) (DeviceClass, error) {
	if c := DeviceClass(s); c != NoClass && c.valid() {
		return c, nil
	}
	return NoClass, fmt.Errorf("device class %q: must be ssd or hdd: %w", s, Invalid)
}

func (c DeviceClass) valid() bool { return c == NoClass || c == SSD || c == HDD }

// Accepts reports whether the pool's device class allows an OSD. CRUSH never selects a witness.
func (p *Pool) Accepts(o *OSDInfo) bool {
	return !o.Witness && (p.Class == NoClass || p.Class == o.Class)
}

// Location identifies a failure domain.
type Location struct {
	rack, host string
	osd        int
}

// Location returns the OSD's failure domain of the given kind.
func (o *OSDInfo) Location(d crush.Domain) Location {
	switch d {
	case crush.Rack:
		return Location{rack: o.Rack}
	case crush.Host:
		return Location{rack: o.Rack, host: o.Host}
	}
	return Location{osd: o.ID}
}

// PoolDomains returns the number of failure domains that a pool can be placed in.
func (m *Map) PoolDomains(p *Pool) int {
	found := map[Location]bool{}
	for i := range m.OSDs {
		if o := &m.OSDs[i]; o.In && o.Weight > 0 && p.Accepts(o) {
			found[o.Location(p.Domain())] = true
		}
	}
	return len(found)
}

// DomainName describes the pool's failure domain and class, as in "host, class ssd".
func (p *Pool) DomainName() string {
	if p.Class == NoClass {
		return string(p.Domain())
	}
	return fmt.Sprintf("%s, class %s", p.Domain(), p.Class)
}

// classFault describes an invalid device class in the map, or returns "".
func (m *Map) classFault() string {
	if i := slices.IndexFunc(m.OSDs, func(o OSDInfo) bool { return !o.Class.valid() }); i >= 0 {
		return fmt.Sprintf("osd.%d has the unknown device class %q", m.OSDs[i].ID, m.OSDs[i].Class)
	}
	for _, p := range m.Pools {
		switch {
		case !p.Class.valid():
			return fmt.Sprintf("pool %q has the unknown device class %q", p.Name, p.Class)
		case p.Class != NoClass && p.Outside != nil:
			return fmt.Sprintf("pool %q is external and cannot have a device class", p.Name)
		}
	}
	return ""
}
