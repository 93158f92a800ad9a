package objstore

import "testing"

// The formats are stored in released maps, so they can never change.
func TestFeatureFormats(t *testing.T) {
	want := map[Feature]int{
		FeatureDataPools: 2, FeatureExternalPools: 3, FeatureErasureCoding: 4, FeatureFullRatios: 5,
		FeatureBackfillRatio: 6, FeatureSplits: 7, FeatureDeviceClasses: 7, FeatureBalancer: 7,
		FeatureTrash: 8, FeatureQuotas: 8, FeatureDenseStorage: 9, FeatureCompression: 9, FeatureTiering: 9,
		FeatureTwoServers: 10, FeatureSites: 11, FeatureBase64: 10, FeatureHolds: 11, FeatureHistory: 12, FeatureLosses: 13,
		FeatureNestedRules: 13, FeatureHashedHomes: 13, FeatureSearchIndexes: 13,
	}
	for f := Feature(1); int(f) < len(features); f++ {
		m := &Map{}
		format := m.formatFor(f)
		*format = want[f] - 1
		if f.Format() != want[f] || m.Allows(f) {
			t.Errorf("feature %d has format %d, want %d", f, f.Format(), want[f])
		}
		if m.Enable(f); *format != want[f] || !m.Allows(f) {
			t.Errorf("enabling feature %d gives format %d, want %d", f, *format, want[f])
		}
		if m.Enable(FeatureDataPools); *format != want[f] {
			t.Errorf("enabling an older feature lowers format %d to %d", want[f], *format)
		}
	}
}
