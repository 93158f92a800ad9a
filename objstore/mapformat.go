package objstore

import "slices"

// NeededFormat returns the oldest format that can describe the map. Only a map that has not been
// migrated has a format below MigratedFormat.
func (m *Map) NeededFormat() int {
	dataPools := 0
	for _, p := range m.Pools {
		if p.Kind == DataPool {
			dataPools++
		}
	}
	somePool := func(match func(Pool) bool) bool { return slices.ContainsFunc(m.Pools, match) }
	switch {
	case m.HashedHomes:
		return LossesFormat
	case m.Site != Site{} || len(m.Holds) > 0:
		return SiteFormat
	case m.usesTwoServerFormat():
		return WitnessFormat
	case m.Compression.Mode != CompressionUnset || len(m.Tier) > 0:
		return DenseFormat
	case len(m.Trash) > 0:
		return PolicyFormat
	case somePool(func(p Pool) bool { return p.FirstPGs != 0 || p.Class != NoClass }):
		return GrowthFormat
	case m.Ratios.BackfillFull != 0:
		return BackfillFormat
	case m.Ratios != Ratios{}:
		return RatiosFormat
	case somePool(func(p Pool) bool { return p.Coding != nil }):
		return CodedFormat
	case somePool(func(p Pool) bool { return p.Outside != nil }):
		return OutsideFormat
	case dataPools > 1 || len(m.Rules) > 0:
		return PoolsMapFormat
	}
	return FirstMapFormat
}
