package osd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// A volume's sum is the digest of its items. Unlike a stamp it depends only on the
// contents, so any two copies can compare sums whatever their histories. An OSD computes
// a sum on request and caches it with the volume's stamp in a keySum record. It reads the
// volume again only after the stamp has changed.

// Limits of one call of VolumeSums.
const (
	pageVolumes = 512
	pageBytes   = 4 << 20 // of items that are read
)

// itemBounds selects the items that follow after, up to and including last.
// An empty bound means no limit.
type itemBounds struct{ after, last []byte }

// boundsOfVolumes returns the bounds of the keys and of the bodies of consecutive volumes.
func boundsOfVolumes(first, last objstore.VolumeID) []itemBounds {
	end := append(volumePrefix(last), 0xff)
	return []itemBounds{
		{volumePrefix(first), end},
		{bodyItemKey(objstore.ChunkID{Ino: objstore.MakeIno(first, 0)}), append([]byte{digestBody}, end...)},
	}
}

// summer computes the sums of a span's volumes in a snapshot. It serves one call at a time.
type summer struct {
	base snapshot
	span span

	// The volume in which the last page ended, and its unread items.
	vol    objstore.VolumeID
	digest *rangeDigest
	unread []itemBounds
}

// page implements VolumeComparer.VolumeSums. The caller holds the OSD's files.
func (s *summer) page(ctx context.Context, from objstore.VolumeID) (sums []VolumeSum, more bool, err error) {
	it := s.base.db.Iterator([]byte{keyState})
	defer it.Close()
	var computed []kv
	for budget := pageBytes; len(sums) < pageVolumes; {
		vol, found, err := seekVolume(it, s.span.pg%s.span.first, from)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, false, err
		}
		if !found {
			return sums, false, s.cache(computed)
		}
		if from = vol + 1; !s.span.holds(vol) {
			continue
		}
		stamp, sum, known, err := s.cached(vol)
		if err == nil && !known {
			if sum, known, err = s.compute(vol, &budget); known {
				computed = append(computed, kv{perVolumeKey(keySum, vol), append(stamp[:], sum[:]...)})
			}
		}
		if err != nil {
			return nil, false, fmt.Errorf("compute the digest of volume %d: %w", vol, err)
		}
		if !known {
			break
		}
		sums = append(sums, VolumeSum{vol, sum})
	}
	return sums, true, s.cache(computed)
}

// cached returns a volume's stamp, and its sum if that is stored for the same stamp.
func (s *summer) cached(vol objstore.VolumeID) (stamp volume.Stamp, sum [32]byte, known bool, err error) {
	if stamp, err = s.base.stamp(vol); err != nil {
		return stamp, sum, false, err
	}
	record, err := s.base.get(perVolumeKey(keySum, vol))
	if rest, current := bytes.CutPrefix(record, stamp[:]); current && len(rest) == len(sum) {
		return stamp, [32]byte(rest), true, err
	}
	return stamp, sum, false, err
}

// compute reads a volume until the budget is spent. The next call for the same volume continues.
func (s *summer) compute(vol objstore.VolumeID, budget *int) (sum [32]byte, done bool, err error) {
	if s.vol != vol || len(s.unread) == 0 {
		s.vol, s.digest, s.unread = vol, newRangeDigest(), boundsOfVolumes(vol, vol)
	}
	for ; len(s.unread) > 0; s.unread = s.unread[1:] {
		bounds := &s.unread[0]
		err := s.base.itemsIn(s.span, *bounds, func(it Item) bool {
			s.digest.add(it)
			if *budget -= len(it.Key) + len(it.Value) + itemOverhead; *budget <= 0 {
				bounds.after = bytes.Clone(it.Key)
			}
			return *budget > 0
		})
		if err != nil {
			s.unread = nil
			return sum, false, err
		}
		if *budget <= 0 {
			return sum, false, nil
		}
	}
	return s.digest.finish(), true, nil
}

// cache stores keySum records, unless the OSD cannot write at present.
func (s *summer) cache(records []kv) (err error) {
	if len(records) == 0 {
		return nil
	}
	o := s.base.osd
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	if o.canWrite() == nil {
		err = o.writeBatch(func(b *batch) error {
			for _, r := range records {
				b.add([]kv{r})
			}
			return nil
		})
	}
	return err
}

// sumCursor reads the pages of VolumeComparer.VolumeSums.
type sumCursor struct {
	read func(ctx context.Context, from objstore.VolumeID) (sums []VolumeSum, more bool, err error)

	page  []VolumeSum // the rest of the current one
	from  objstore.VolumeID
	ended bool
}

// fill reads until the page is not empty, or there are no more volumes.
func (c *sumCursor) fill(ctx context.Context) error {
	for len(c.page) == 0 && !c.ended {
		sums, more, err := c.read(ctx, c.from)
		if err != nil {
			return err
		}
		for _, s := range sums {
			if s.Volume < c.from || s.Volume > objstore.MaxVolume {
				return fmt.Errorf("the digest of volume %d is out of order: %w", s.Volume, objstore.Invalid)
			}
			c.from = s.Volume + 1
		}
		c.page, c.ended = sums, !more
	}
	return nil
}
