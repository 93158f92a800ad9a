package tier

import (
	"time"

	"pillarbox/internal/core/mutable"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// smallPack is the size below which a pack is merged into its volume's next pack.
const smallPack = 256 << 10

// selection decides which extents of a volume move in one scan.
type selection struct {
	pool   int
	small  bool                      // TierRule.SmallOnly
	cutoff int64                     // files modified up to this time are cold
	sparse map[objstore.ChunkID]bool // packs that have lost too many files
	merge  bool                      // the scan writes a pack, which takes in the small ones
	erase  bool                      // a pack is sparse if it has lost any file

	spreadPool int // spreading maintains the packs there until their files are cold

	mutable *mutable.Search // the files that stay on the OSDs; nil unless pool is external
	cm      *objstore.Map
}

// cutoffAt returns the newest modification time that is cold. It advances in steps of the
// rule's interval, at a different moment for each volume, which spreads the scans.
func cutoffAt(now time.Time, rule objstore.TierRule, vol objstore.VolumeID) time.Time {
	offset := time.Duration(vol.Hash() % uint64(rule.Interval()))
	return now.Add(-rule.Age() - offset).Truncate(rule.Interval()).Add(offset)
}

func newSelection(v volume.View, m *objstore.Map, vol objstore.VolumeID, rule objstore.TierRule, cutoff time.Time, erase bool) (selection, error) {
	s := selection{erase: erase, pool: rule.Pool, small: rule.SmallOnly, cutoff: cutoff.UnixNano(), sparse: map[objstore.ChunkID]bool{}}
	if m.Pool(rule.Pool).Outside != nil {
		s.mutable, s.cm = mutable.NewSearch(vol), m
	}
	packs, err := volume.Packs(v, vol)
	for _, p := range packs {
		files, _, _ := p.ID.Pack()
		live := 0.75
		if m.OutsideOf(p.ID) != nil {
			live = 0.5 // providers charge for the traffic
		}
		if erase {
			live = 1
		}
		if float64(p.Files) < live*float64(files) {
			s.sparse[p.ID] = true
		}
	}
	return s, err
}

// wants implements volume.ExtentFilter. A deleted file moves only to free its pack.
func (s *selection) wants(file *objstore.Attr, e objstore.Extent) bool {
	cold := file.Mtime <= s.cutoff
	_, size, packed := e.Chunk.Pack()
	switch {
	case s.mutable != nil && s.mutable.Found(file.Ino) && s.cm.OutsideOf(e.Chunk) == nil:
		return false
	case packed && e.Packable():
		here := e.Chunk.Pool() == s.pool
		spread := e.Chunk.Pool() == s.spreadPool && !cold
		if !here && (s.small || spread) {
			return false
		}
		return s.sparse[e.Chunk] || cold && !here || s.merge && here && size < smallPack
	case e.Kind == objstore.Resident:
		return cold && file.Nlink > 0 && e.Packable()
	}
	return !s.small && cold && file.Nlink > 0 && e.Chunk.Pool() != s.pool
}
