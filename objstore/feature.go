package objstore

import "slices"

// Feature is a capability that only programs of a certain map format understand.
// The zero value needs no format.
type Feature uint8

// The features.
const (
	FeatureDataPools     Feature = iota + 1 // several data pools, and directory rules for them
	FeatureExternalPools                    // data pools in external object storage
	FeatureErasureCoding
	FeatureFullRatios
	FeatureBackfillRatio
	FeatureSplits // splitting of placement groups
	FeatureDeviceClasses
	FeatureBalancer
	FeatureTrash
	FeatureQuotas
	FeatureDenseStorage // OSDs pack small bodies densely
	FeatureCompression
	FeatureTiering
	FeatureTwoServers // a witness, or manual failover
	FeatureSites      // a standby, or a restore into a cluster
	FeatureBase64     // compressed blocks may be base64 frames
	FeatureHolds
	// FeatureHistory salts segment records and the IDs of small bodies, and logs commit
	// indexes and the bookmarks of log shippers. It does not concern older clients.
	FeatureHistory
	// FeatureLosses records lost bodies and placement groups. It does not concern older clients.
	FeatureLosses
	// FeatureNestedRules stores an account's Ancestors, so that their quotas, holds and rules apply to it.
	FeatureNestedRules
	FeatureHashedHomes // see Map.HashedHomes
	// FeatureSearchIndexes counts search indexes apart from mail. It does not concern older clients.
	FeatureSearchIndexes
)

// features maps each feature to its map format. A feature without usedBy leaves no
// trace in the map besides the format.
var features = [...]struct {
	format int
	usedBy func(*Map) bool
}{
	0: {format: FirstMapFormat},

	FeatureDataPools:     {PoolsMapFormat, (*Map).hasPoolChoice},
	FeatureExternalPools: {OutsideFormat, somePool(func(p Pool) bool { return p.Outside != nil })},
	FeatureErasureCoding: {CodedFormat, somePool(func(p Pool) bool { return p.Coding != nil })},
	FeatureFullRatios:    {RatiosFormat, func(m *Map) bool { return m.Ratios != Ratios{} }},
	FeatureBackfillRatio: {BackfillFormat, func(m *Map) bool { return m.Ratios.BackfillFull != 0 }},
	FeatureSplits:        {GrowthFormat, somePool(func(p Pool) bool { return p.FirstPGs != 0 })},
	FeatureDeviceClasses: {GrowthFormat, somePool(func(p Pool) bool { return p.Class != NoClass })},
	FeatureBalancer:      {format: GrowthFormat},
	FeatureTrash:         {PolicyFormat, func(m *Map) bool { return len(m.Trash) > 0 }},
	FeatureQuotas:        {format: PolicyFormat},
	FeatureDenseStorage:  {format: DenseFormat},
	FeatureCompression:   {DenseFormat, func(m *Map) bool { return m.Compression.Mode != CompressionUnset }},
	FeatureTiering:       {DenseFormat, func(m *Map) bool { return len(m.Tier) > 0 }},
	FeatureTwoServers:    {WitnessFormat, (*Map).usesTwoServerFormat},
	FeatureSites:         {SiteFormat, func(m *Map) bool { return m.Site != Site{} }},
	FeatureBase64:        {format: WitnessFormat},
	FeatureHolds:         {SiteFormat, func(m *Map) bool { return len(m.Holds) > 0 }},
	FeatureHistory:       {format: HistoryFormat},
	FeatureLosses:        {format: LossesFormat},
	FeatureNestedRules:   {format: LossesFormat},
	FeatureHashedHomes:   {LossesFormat, func(m *Map) bool { return m.HashedHomes }},
	FeatureSearchIndexes: {format: LossesFormat},
}

func somePool(match func(Pool) bool) func(*Map) bool {
	return func(m *Map) bool { return slices.ContainsFunc(m.Pools, match) }
}

func (m *Map) hasPoolChoice() bool {
	pools := 0
	for _, p := range m.Pools {
		if p.Kind == DataPool {
			pools++
		}
	}
	return pools > 1 || len(m.Rules) > 0
}

// Format returns the oldest map format that has the feature.
func (f Feature) Format() int { return features[f].format }

// In reports whether a map format has the feature.
func (f Feature) In(format int) bool { return format >= f.Format() }

// Allows reports whether every program that the feature concerns understands it.
func (m *Map) Allows(f Feature) bool { return f.In(*m.formatFor(f)) }

// Enable raises the map's format to that of the feature, if it is lower.
func (m *Map) Enable(f Feature) { *m.formatFor(f) = max(*m.formatFor(f), f.Format()) }

func (m *Map) formatFor(f Feature) *int {
	if f == FeatureHistory || f == FeatureLosses || f == FeatureSearchIndexes {
		return &m.DaemonFormat
	}
	return &m.Format
}

// NeededFormat returns the oldest format that has every feature which the map uses.
func (m *Map) NeededFormat() int {
	needed := FirstMapFormat
	for _, f := range features {
		if f.usedBy != nil && f.usedBy(m) {
			needed = max(needed, f.format)
		}
	}
	return needed
}
