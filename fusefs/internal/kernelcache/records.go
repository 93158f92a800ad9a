package kernelcache

import (
	"maps"
	"slices"
	"sync"
	"time"

	"pillarbox/objstore"
)

// entry is a name in a directory.
type entry struct {
	dir  objstore.Ino
	name string
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// nameExpiries records when names expire in the kernel.
type nameExpiries struct {
	mu           sync.Mutex // a leaf
	ends         map[entry]time.Time
	pruneAt      int       // the size at which expired names are removed
	unknownUntil time.Time // the kernel may have any name until then
}

func (n *nameExpiries) add(e entry, timeout time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	if len(n.ends) >= n.pruneAt {
		maps.DeleteFunc(n.ends, func(_ entry, until time.Time) bool { return until.Before(now) })
		n.pruneAt = max(1024, 2*len(n.ends))
	}
	if n.ends == nil {
		n.ends = map[entry]time.Time{}
	}
	n.ends[e] = now.Add(timeout + transitTime)
}

// addUnknown adds all possible names.
func (n *nameExpiries) addUnknown(timeout time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.unknownUntil = time.Now().Add(timeout + transitTime)
}

// expiry returns the zero time for a name without a record.
func (n *nameExpiries) expiry(e entry) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	if until := n.ends[e]; until.After(n.unknownUntil) || time.Now().After(n.unknownUntil) {
		return until
	}
	return n.unknownUntil
}

// volumeRecords lists the names and inodes that the kernel may cache, by volume.
type volumeRecords struct {
	mu      sync.Mutex // a leaf
	vols    map[objstore.VolumeID]*period
	pruneAt int // the size at which expired volumes are removed
}

// period has a volume's records of one lifetime, so only it and its predecessor can be unexpired.
type period struct {
	since, until time.Time
	names        map[entry]struct{}
	inos         map[objstore.Ino]struct{}
	previous     *period
}

// maxRecords limits a period. Beyond it, an invalidation waits for the expiry instead.
const maxRecords = 4096

func (p *period) overflows() bool { return len(p.names) > maxRecords || len(p.inos) > maxRecords }

func (r *volumeRecords) add(vol objstore.VolumeID, lifetime time.Duration, record func(*period)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if len(r.vols) >= r.pruneAt {
		maps.DeleteFunc(r.vols, func(_ objstore.VolumeID, p *period) bool { return p.until.Before(now) })
		r.pruneAt = max(1024, 2*len(r.vols))
	}
	p := r.vols[vol]
	if p == nil || now.Sub(p.since) > lifetime {
		if p != nil {
			p.previous = nil // has expired
		}
		p = &period{since: now, names: map[entry]struct{}{}, inos: map[objstore.Ino]struct{}{}, previous: p}
		if r.vols == nil {
			r.vols = map[objstore.VolumeID]*period{}
		}
		r.vols[vol] = p
	}
	if p.until = now.Add(lifetime); !p.overflows() {
		record(p)
	}
}

// expiry returns when all records of a volume have expired.
func (r *volumeRecords) expiry(vol objstore.VolumeID) (until time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.vols[vol]; p != nil {
		until = p.until
	}
	return until
}

// lastExpiry is expiry for all volumes.
func (r *volumeRecords) lastExpiry() (until time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.vols {
		until = later(until, p.until)
	}
	return until
}

// list returns a volume's unexpired records, or nothing if they are incomplete.
func (r *volumeRecords) list(vol objstore.VolumeID) (names []entry, inos []objstore.Ino, complete bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p := r.vols[vol]; p != nil && time.Now().Before(p.until); p = p.previous {
		if p.overflows() {
			return nil, nil, false
		}
		names, inos = slices.AppendSeq(names, maps.Keys(p.names)), slices.AppendSeq(inos, maps.Keys(p.inos))
	}
	return names, inos, true
}
