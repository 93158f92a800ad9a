package objstore

// AutoscaleMode says what the monitors do when a pool has too few placement groups.
type AutoscaleMode string

// The modes.
const (
	AutoscaleOn   AutoscaleMode = "on"   // add groups
	AutoscaleWarn AutoscaleMode = "warn" // raise a health warning
	AutoscaleOff  AutoscaleMode = "off"  // do nothing
)

// AutoscaleMode returns the mode that applies to a pool. The default never causes a
// split that would raise the map's format, because that locks out older clients.
func (m *Map) AutoscaleMode(p *Pool) AutoscaleMode {
	switch {
	case p.Outside != nil:
		return AutoscaleOff
	case p.Autoscale != "":
		return p.Autoscale
	case m.Autoscale && m.Allows(FeatureSplits):
		return AutoscaleOn
	}
	return AutoscaleWarn
}
