// Package plaintext finds, on a metadata leader, the unencrypted data of accounts. Clients
// encrypt it (objstore/tier). Like those of tiering, their requests recall no delegation.
package plaintext

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jonboulle/clockwork"

	"pillarbox/internal/core/simsync"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/replica"
)

const (
	batchInodes    = 500 // inodes per hold of the group's lock
	requestBatches = 20  // per request
	pageBytes      = 16 << 20
	pageExtents    = 4096

	// reservation is how long a volume waits for its worker's next request. It only avoids duplicate work.
	reservation = time.Minute
)

// Store is the part of an OSD that a Finder uses. Volumes and View fail unless the OSD leads the group.
type Store interface {
	// Volumes lists a group's volumes in ascending order.
	Volumes(pg uint32) ([]objstore.VolumeID, error)
	View(pg uint32, fn func(volume.View) error) error
	Replicas() *replica.Set
	ReadOnlySite() bool
	Held(pg uint32, vol objstore.VolumeID) bool
	// ProtectWorker gives the session in ctx a lease, and waits until all that was read since a position is committed.
	ProtectWorker(ctx context.Context, g *replica.Group, since replica.Position) error
}

// Finder serves the workers. Its methods are safe for concurrent use.
type Finder struct {
	store Store
	clock clockwork.Clock

	mu    simsync.Mutex // a leaf
	scans map[objstore.VolumeID]plainScan
}

// New returns a Finder that has scanned nothing yet.
func New(store Store, clock clockwork.Clock) *Finder {
	return &Finder{store: store, clock: clock, scans: map[objstore.VolumeID]plainScan{}}
}

// plainScan is one pass through the inodes of a volume.
type plainScan struct {
	worker   uint64
	reserved time.Time // until then
	busy     bool      // a request advances it; a repetition of that request could clear a later mark

	after objstore.Ino     // 0 before the first page
	since replica.Position // at the first page
	mark  []byte           // volume.PlaintextMark at the first page
	found bool
}

// PlainVolumes lists the volumes of a group that may have unencrypted data. It leaves
// out accounts that a restore has closed, and everything on a read-only site.
func (f *Finder) PlainVolumes(_ context.Context, pg uint32, q objstore.PlainQuery) (list []objstore.PlainVolume, _ error) {
	volumes, err := f.store.Volumes(pg)
	if err != nil || f.store.ReadOnlySite() {
		return nil, err
	}
	first, _ := slices.BinarySearch(volumes, q.Volume)
	for _, vol := range volumes[first:] {
		a, err := f.store.Replicas().Account(pg, vol)
		if err != nil {
			return nil, err
		}
		if a.Encryption == objstore.NoPlaintext || a.Restoring {
			continue
		}
		held := q.MailHost && f.store.Held(pg, vol)
		list = append(list, objstore.PlainVolume{Volume: vol, Domain: a.Domain, Encryption: a.Encryption, Held: held})
		if len(list) == objstore.MaxPlainVolumes {
			break
		}
	}
	return list, nil
}

// PlainFiles returns the next unencrypted extents of a volume that has a key. As with ColdFiles, the
// session holds a lease afterwards if there are any. A scan that finds none ends the volume's conversion.
func (f *Finder) PlainFiles(ctx context.Context, pg uint32, q objstore.PlainQuery) (objstore.PlainPage, error) {
	g, err := f.store.Replicas().Group(pg)
	if err != nil {
		return objstore.PlainPage{}, err
	}
	at, err := g.Position()
	if err != nil {
		return objstore.PlainPage{}, err
	}
	if f.store.ReadOnlySite() {
		return objstore.PlainPage{}, fmt.Errorf("a read-only site converts no mail: %w", objstore.NotPermitted)
	}
	scan, ok := f.reserve(q)
	if !ok {
		return objstore.PlainPage{Scan: objstore.ScanReserved}, nil
	}
	if scan.after == 0 {
		scan.since = at
	}
	page, err := f.advance(pg, q.Volume, &scan)
	switch {
	case err != nil:
	case len(page.Files) > 0:
		err = f.store.ProtectWorker(ctx, g, at)
	case scan.after == 0 && !scan.found:
		page.Scan, err = f.finish(ctx, g, q.Volume, scan)
	}
	if err != nil {
		scan.after = 0
	}
	f.save(q.Volume, scan, page.Scan == objstore.ScanFinished)
	return page, err
}

// reserve returns the worker's scan of a volume, unless another worker or request has one. The caller must save it.
func (f *Finder) reserve(q objstore.PlainQuery) (scan plainScan, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.clock.Now()
	maps.DeleteFunc(f.scans, func(vol objstore.VolumeID, s plainScan) bool {
		isAsked := vol == q.Volume && s.worker == q.Worker
		return now.After(s.reserved) && !s.busy && !isAsked
	})
	scan, exists := f.scans[q.Volume]
	if scan.busy || exists && scan.worker != q.Worker {
		return scan, false
	}
	scan.worker, scan.reserved, scan.busy = q.Worker, now.Add(reservation), true
	f.scans[q.Volume] = scan
	return scan, true
}

func (f *Finder) save(vol objstore.VolumeID, scan plainScan, finished bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if finished {
		delete(f.scans, vol)
	} else {
		scan.busy = false
		f.scans[vol] = scan
	}
}

// advance fills a page. It leaves scan.after at 0 at the end of the volume.
func (f *Finder) advance(pg uint32, vol objstore.VolumeID, scan *plainScan) (page objstore.PlainPage, err error) {
	size, extents, room := 0, 0, true
	add := func(file objstore.ColdFile) bool {
		page.Files, scan.found = append(page.Files, file), true
		for _, e := range file.Extents {
			size, extents = size+int(e.Len), extents+1
		}
		room = len(page.Files) < objstore.MaxColdFiles && size < pageBytes && extents < pageExtents
		return room
	}
	batch := func(v volume.View) (err error) {
		if page.Key, err = volume.GetXattr(v, objstore.VolumeRoot(vol), objstore.KeyAttr); err != nil {
			return err
		}
		if scan.after == 0 {
			scan.after, scan.found = objstore.MakeIno(vol, 0), false
			if scan.mark, err = volume.PlaintextMark(v, vol); err != nil {
				return err
			}
		}
		scan.after, _, err = volume.SelectPlaintext(v, scan.after, batchInodes, add)
		return err
	}
	for i := 0; i < requestBatches && room; i++ {
		if err := f.store.View(pg, batch); err != nil {
			return objstore.PlainPage{}, err
		}
		if scan.after == 0 {
			page.Scan = objstore.ScanRestarts
			break
		}
	}
	return page, nil
}

// finish removes the mark of a volume in which a scan has found nothing.
func (f *Finder) finish(ctx context.Context, g *replica.Group, vol objstore.VolumeID, scan plainScan) (objstore.PlainScan, error) {
	// The scan may have seen conversions that a change of leader has undone.
	if err := g.AwaitExecuted(ctx, scan.since); err != nil {
		return objstore.ScanRestarts, err
	}
	state := objstore.ScanRestarts
	at, err := g.Edit(func(v volume.View) (volume.Delta, error) {
		mark, errMark := volume.PlaintextMark(v, vol)
		delta, err := volume.ClearPlaintextMark(v, vol, scan.mark)
		if mark == nil || len(delta) > 0 {
			state = objstore.ScanFinished
		}
		return delta, cmp.Or(errMark, err)
	})
	if err == nil {
		err = g.AwaitDurable(ctx, at)
	}
	return state, err
}
