package tier

import (
	"bytes"
	"errors"
	"math"
	"time"

	"pillarbox/internal/core/erasure"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/volume"
)

// This file schedules spreading (objstore/spread.go), beside any tier rule of the same volume.
//
// A bucket is too large to scan at each poll. Inode numbers only grow, so a search continues at the
// first file that the previous one found due. It thereby also finds the files that failed to move.
// Once a day, a pass starts again at the first inode. It finds files that were completed or have
// become cold behind the search, and rewrites the packs that have lost too many files.

const (
	// spreadSpan is how many inodes a search reads again and again while less than a batch is due.
	spreadSpan = 50_000
	// spreadReservation outlasts the listing, so that no second worker moves its last page.
	spreadReservation = time.Minute
)

// dailyPass gives each volume its own time of day.
var dailyPass = objstore.TierRule{Seconds: int64(4 * 24 * time.Hour / time.Second)}

// spreading is the state of one volume.
type spreading struct {
	notBefore time.Time
	nextPass  time.Time
	erased    time.Time // the start of the last pass that has rewritten all packs with deleted files
	pass      *pass     // nil if nothing is due before nextPass
}

type pass struct {
	scan
	began   time.Time
	bodies  bool         // small bodies move, and not only packs
	settled objstore.Ino // nothing is due up to here
	listed  objstore.Ino // where the last listing began
	search  *search      // nil between searches
	idleAt  uint64       // the volume's next number at the last search that listed nothing
}

type search struct {
	next       uint64       // the volume's next number at the start
	first      objstore.Ino // that is due
	bytes      int          // of small bodies that are due
	sinceFirst int          // inodes
	sparse     bool         // a pack is due
}

func (s *search) isWorthListing() bool {
	return s.sparse || s.bytes >= objstore.SpreadBatch || s.sinceFirst >= spreadSpan
}

// spread is visit for spreading.
func (r *request) spread(vol objstore.VolumeID, a *account, page *objstore.ColdPage) (unfinished bool, err error) {
	s := &a.spreading
	if r.now.Before(s.notBefore) {
		return false, nil
	}
	defer r.checkTime()
	if err := r.preparePass(vol, a); err != nil || s.pass == nil {
		return false, err
	}
	p := s.pass
	reserved := p.worker != r.query.Worker && r.now.Before(p.reserved)
	if reserved || !r.capable(&p.scan) {
		return false, nil
	}
	if r.query.SkipHeld && r.held(vol, a) {
		return false, nil
	}
	if !p.listing {
		if unfinished, err = r.searchPass(vol, p); unfinished || err != nil {
			return unfinished, err
		}
	}
	if !p.listing {
		if p.erase {
			s.erased = p.began
		}
		if !p.bodies {
			s.pass = nil
		}
		return false, nil
	}
	if p.worker != r.query.Worker { // the previous worker may have left a pack unwritten
		p.worker, p.after = r.query.Worker, p.settled
	}
	p.reserved = r.now.Add(spreadReservation)
	if err := r.list(vol, &p.scan, page); err != nil || p.after != 0 {
		return true, err
	}
	if p.listed == p.settled { // the same file has failed to move before
		s.notBefore = r.now.Add(objstore.MaxTierPoll)
	}
	p.listing, p.listed = false, p.settled
	return false, nil
}

// preparePass starts a pass if one is due, and drops one whose pool or key is out of date.
func (r *request) preparePass(vol objstore.VolumeID, a *account) error {
	s := &a.spreading
	v, err := r.store.Summary(r.pg, vol)
	if err != nil {
		return err
	}
	a.domain, a.above = v.Domain, v.Above
	nextPass := cutoffAt(r.now, dailyPass, vol).Add(dailyPass.Age() + dailyPass.Interval())
	if s.nextPass.IsZero() {
		s.nextPass = nextPass
	}
	pool := r.cm.SpreadPool(v.Above.After(objstore.VolumeRoot(vol), v.Domain))
	large := v.Bytes >= objstore.SpreadAccountSize || v.Bucket && v.Bytes >= objstore.SpreadBatch
	bodies := large && r.query.Spread
	daily := !r.now.Before(s.nextPass)
	idle := !bodies && !daily && s.pass == nil
	if idle || pool == 0 {
		s.pass = nil
		if !v.Bucket && !large {
			s.notBefore = r.now.Add(objstore.MaxTierPoll)
		}
		return nil
	}
	r.budget -= volumeCost
	return r.store.View(r.pg, func(view volume.View) error {
		key, err := volume.GetXattr(view, objstore.VolumeRoot(vol), seal.KeyAttr)
		if err != nil && !errors.Is(err, objstore.NoAttr) {
			return err
		}
		if p := s.pass; p != nil {
			upToDate := p.pool == pool && p.bodies == bodies && bytes.Equal(p.key, key)
			if upToDate && (!daily || p.listing) {
				return nil
			}
		}
		erase := daily && len(key) == 0 && erasure.Due(s.erased, r.now)
		chosen, err := newSelection(view, r.cm, vol, objstore.TierRule{Pool: pool, SmallOnly: true}, r.now.Add(-objstore.SpreadAccountAge), erase)
		if err != nil {
			return err
		}
		s.pass, s.nextPass = nil, nextPass
		removed := v.Domain == objstore.VolumeRoot(vol) || bytes.Equal(key, seal.Destroyed())
		if removed || !bodies && len(chosen.sparse) == 0 {
			return nil
		}
		switch {
		case !bodies:
			chosen.cutoff = math.MinInt64
		case v.Bucket: // objects do not change
			chosen.cutoff = math.MaxInt64
		}
		s.pass = &pass{scan: scan{selection: chosen, key: key}, began: r.now, bodies: bodies, settled: objstore.MakeIno(vol, 0)}
		return nil
	})
}

// searchPass continues the search, and sets p.listing if it finds enough.
func (r *request) searchPass(vol objstore.VolumeID, p *pass) (unfinished bool, err error) {
	if p.search == nil {
		var next uint64
		err := r.store.View(r.pg, func(v volume.View) (err error) { next, err = volume.Next(v, vol); return err })
		if err != nil || next == p.idleAt {
			return false, err
		}
		p.search, p.after = &search{next: next}, p.settled
	}
	found := p.search
	for p.after != 0 && !found.isWorthListing() {
		if r.budget <= 0 {
			return true, nil
		}
		if found.first != 0 {
			found.sinceFirst += scanBatch
		}
		if err := r.advance(&p.scan, found.add); err != nil {
			return false, err
		}
	}
	p.search, p.settled = nil, objstore.MakeIno(vol, found.next-1)
	if found.first != 0 {
		p.settled = found.first - 1
	}
	p.listing, p.after = found.isWorthListing(), p.settled
	if !p.listing {
		p.idleAt = found.next
	}
	return false, nil
}

func (s *search) add(f objstore.ColdFile) bool {
	if s.first == 0 {
		s.first = f.Ino
	}
	for _, e := range f.Extents {
		s.bytes += int(e.Len)
		s.sparse = s.sparse || e.Kind == objstore.Pooled
	}
	return !s.isWorthListing()
}
