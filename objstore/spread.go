package objstore

import "time"

// Small bodies are stored with their volume's metadata, on the disks of one placement group. In a
// cluster with more disks than that, tiering packs those of buckets and of very large accounts
// into the data pool. This is called spreading, and needs no rule in the map.
const (
	// SpreadBatch is how many bytes of small bodies accumulate before they move.
	SpreadBatch = 8 << 20
	// SpreadAccountSize is the size from which an account is spread.
	SpreadAccountSize = 32 << 30
	// SpreadAccountAge keeps an account's indexes and its newest mail with the metadata.
	SpreadAccountAge = 24 * time.Hour
)

// Spreads reports whether the cluster has more disks than a volume's metadata uses.
func (m *Map) Spreads() bool {
	disks := 0
	for i := range m.OSDs {
		if o := &m.OSDs[i]; o.In && o.Weight > 0 {
			disks++
		}
	}
	return disks > m.Meta().Size
}

// SpreadPool returns the pool into which a volume is spread, or 0 for none. Dirs are the volume's top directory
// and those above it, nearest first. A tier rule that is off, or that is about small bodies, takes precedence.
func (m *Map) SpreadPool(dirs []Ino) int {
	if rule := nearestRule(m.Tier, dirs, TierRule{}); rule.Dir != 0 && (rule.Off() || rule.SmallOnly) {
		return 0
	}
	pool := m.Data()
	for _, dir := range dirs {
		if rule := m.Rule(dir); rule != nil {
			pool = m.Pool(rule.Pool)
			break
		}
	}
	if pool.Outside != nil { // only a tier rule moves small bodies to a provider
		pool = m.FirstOSDPool()
	}
	if pool == nil {
		return 0
	}
	return pool.ID
}

// FirstOSDPool returns the first data pool that is not external, or nil.
func (m *Map) FirstOSDPool() *Pool {
	for i := range m.Pools {
		if p := &m.Pools[i]; p.Kind == DataPool && p.Outside == nil {
			return p
		}
	}
	return nil
}
