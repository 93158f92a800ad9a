package tier

import (
	"maps"
	"slices"
	"sync"
	"time"

	"pillarbox/objstore"
)

// A busy bucket cannot wait for the next sweep over all groups. A worker therefore asks often about the
// buckets to which its own process has uploaded, until another worker's reservation must have ended.
const (
	uploadPoll   = 5 * time.Second
	uploadMemory = 90 * time.Second
)

// Uploads records the volumes to which a gateway has uploaded. It is safe for concurrent use.
type Uploads struct {
	mu   sync.Mutex // a leaf
	last map[objstore.VolumeID]time.Time
}

// Note records an upload.
func (u *Uploads) Note(vol objstore.VolumeID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.last == nil {
		u.last = map[objstore.VolumeID]time.Time{}
	}
	u.last[vol] = time.Now()
}

func (u *Uploads) recent() []objstore.VolumeID {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.last, func(_ objstore.VolumeID, at time.Time) bool { return time.Since(at) > uploadMemory })
	return slices.Sorted(maps.Keys(u.last))
}
