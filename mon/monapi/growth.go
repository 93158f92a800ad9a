package monapi

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"pillarbox/objstore"
)

// The commands for the history of used space.
var (
	// GrowthGet only reads the history.
	GrowthGet = declareBare[Growth](Spec{Name: "growth get", Access: AnyClient})
	// GrowthRecord adds the present space if a sample is due, and the contents of the request.
	GrowthRecord = declare[GrowthReport, Growth](Spec{Name: "growth record", Access: AnyClient})
	// GrowthBaseline returns the sizes whose age is nearest to a week, or nil if none are a day old.
	GrowthBaseline = declareBare[*AccountSizes](Spec{Name: "growth baseline", Access: AnyClient})
)

// MaxSizedAccounts keeps AccountSizes within the limit of a request.
const MaxSizedAccounts = 400_000

// SpaceSample is the raw space of the OSDs that are in.
type SpaceSample struct {
	Time time.Time `json:"time"`
	Used uint64    `json:"used_bytes"`
	OSDs int       `json:"osds"`
}

// SpaceSample adds up the reports. It fails while an OSD does not report or data is being copied. The sum would then mislead.
func (st *Status) SpaceSample(now time.Time) (s SpaceSample, ok bool) {
	s.Time = now.UTC().Truncate(time.Second)
	for _, o := range st.OSDs {
		switch r := o.Report; {
		case r != nil && (r.Missing > 0 || r.Receiving > 0), o.In && (r == nil || r.Total == 0):
			return s, false
		case o.In:
			s.Used += r.Total - r.Free
			s.OSDs++
		}
	}
	return s, s.OSDs > 0
}

// Growth is the history of the whole store.
type Growth struct {
	Samples  []SpaceSample `json:"samples"`             // oldest first
	SizesDue bool          `json:"sizes_due,omitempty"` // today's AccountSizes are missing
}

// GrowthReport adds to the history.
type GrowthReport struct {
	Samples []SpaceSample `json:"samples,omitempty"` // from the file of a dashboard, or from a single-node store, whose monitor gets no reports
	Sizes   *AccountSizes `json:"sizes,omitempty"`
}

func (r *GrowthReport) params() []param { return document("report", r) }

// AccountSizes has the size of every account at one time.
type AccountSizes struct {
	Time   time.Time `json:"time"`
	Packed []byte    `json:"packed"` // for each account, two varints: the step from the previous volume ID, and the bytes
}

// PackSizes encodes the bytes of each account.
func PackSizes(at time.Time, sizes map[objstore.VolumeID]uint64) *AccountSizes {
	s, last := &AccountSizes{Time: at.UTC().Truncate(time.Second)}, objstore.VolumeID(0)
	for _, vol := range slices.Sorted(maps.Keys(sizes)) {
		s.Packed, last = binary.AppendUvarint(binary.AppendUvarint(s.Packed, uint64(vol-last)), sizes[vol]), vol
	}
	return s
}

// Unpack returns the bytes of each account.
func (s *AccountSizes) Unpack() (map[objstore.VolumeID]uint64, error) {
	sizes, vol := map[objstore.VolumeID]uint64{}, objstore.VolumeID(0)
	for rest := s.Packed; len(rest) > 0; {
		step, n := binary.Uvarint(rest)
		size, m := binary.Uvarint(rest[max(n, 0):])
		if n <= 0 || m <= 0 || step > math.MaxUint32-uint64(vol) {
			return nil, fmt.Errorf("the sizes of the accounts are malformed: %w", objstore.Invalid)
		}
		vol += objstore.VolumeID(step)
		sizes[vol], rest = size, rest[n+m:]
	}
	return sizes, nil
}
