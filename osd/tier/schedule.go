// Package tier selects, on a metadata leader, the files that tier rules want moved.
// Clients move them (objstore/tier), because OSDs hold no keys.
//
// The schedule lives in memory and advances only within the workers' requests. A volume is
// first searched for anything that is due. If there is something, the volume is reserved
// for one worker and listed. Reservations only avoid duplicate work: a move is safe
// whatever else happens to the file.
package tier

import (
	"bytes"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"pillarbox/internal/core/erasure"
	"pillarbox/internal/core/simsync"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/volume"
)

const (
	scanBatch   = 500    // inodes per hold of the group's lock
	scanBudget  = 20_000 // inodes per request
	volumeCost  = 10     // of starting on a volume, in inodes
	pageBytes   = 64 << 20
	pageExtents = 4096

	scanTime       = 2 * time.Second // per request; the disk may be slow or busy with mail
	minReservation = 10 * time.Second
)

// Store is the part of an OSD that a Scheduler uses. Volumes and View fail unless the OSD
// leads the group.
type Store interface {
	Map() *objstore.Map
	// Volumes lists a group's volumes in ascending order.
	Volumes(pg uint32) ([]objstore.VolumeID, error)
	View(pg uint32, fn func(volume.View) error) error

	// The other methods let a Scheduler skip volumes without reading them.

	// Domain returns the directory that contains an account.
	Domain(pg uint32, vol objstore.VolumeID) (objstore.Ino, error)
	// Ancestors returns the directories above an account's Domain.
	Ancestors(pg uint32, vol objstore.VolumeID) (objstore.Ancestors, error)
	Summary(pg uint32, vol objstore.VolumeID) (Summary, error)
	// Predecessor returns until when another OSD led the group, and under which rules.
	Predecessor(pg uint32) (time.Time, objstore.TierRules)
}

// Summary has the facts that decide whether a volume is spread.
type Summary struct {
	Domain objstore.Ino
	Above  objstore.Ancestors
	Bytes  uint64
	Bucket bool
}

// Scheduler hands out tiering work. Its methods are safe for concurrent use.
type Scheduler struct {
	store Store
	clock clockwork.Clock
	log   *slog.Logger

	mu      sync.Mutex // a leaf
	groups  map[uint32]*group
	asked   time.Time // when a worker last asked, or had no reason to
	stalled time.Time // when a request last skipped a volume that had waited for stallTime
}

type group struct {
	mu       simsync.Mutex // held during a request; before the Store's locks
	volumes  []objstore.VolumeID
	listed   time.Time
	rules    objstore.TierRules // at the last request
	accounts map[objstore.VolumeID]*account
}

// account is the schedule of one volume.
type account struct {
	domain    objstore.Ino
	above     objstore.Ancestors
	rule      objstore.TierRule // at the last scan
	notBefore time.Time         // of the next scan under that rule
	scan      *scan             // nil between scans
	erased    time.Time         // when a scan last found no deleted file in an unencrypted pack

	spreading spreading
}

// ruleIn returns the rule for the place where the account was last seen.
func (a *account) ruleIn(rules objstore.TierRules, vol objstore.VolumeID) objstore.TierRule {
	return rules.Nearest(a.above.After(objstore.VolumeRoot(vol), a.domain)...)
}

type scan struct {
	selection
	key   []byte
	after objstore.Ino
	due   bool      // the search has found something
	next  time.Time // when the cutoff advances

	waiting time.Time // since then, only workers without the keys or the pool have asked

	listing  bool // the search has ended
	worker   uint64
	reserved time.Time // until then
}

// New returns a Scheduler that has scanned nothing yet.
func New(store Store, clock clockwork.Clock, log *slog.Logger) *Scheduler {
	return &Scheduler{store: store, clock: clock, log: log, groups: map[uint32]*group{}}
}

// Page returns the next work in a group. It may reflect uncommitted changes.
func (s *Scheduler) Page(pg uint32, q objstore.ColdQuery) (objstore.ColdPage, error) {
	s.mu.Lock()
	s.asked = s.clock.Now()
	g := s.groups[pg]
	if g == nil {
		g = &group{accounts: map[objstore.VolumeID]*account{}}
		s.groups[pg] = g
	}
	s.mu.Unlock()

	g.mu.Lock()
	defer g.mu.Unlock()
	r := request{Scheduler: s, pg: pg, query: q, cm: s.store.Map(), now: s.clock.Now(), budget: scanBudget}
	page, err := r.run(g)
	if err != nil { // the group has split or has another leader
		g.volumes, g.listed = nil, time.Time{}
		clear(g.accounts)
	}
	return page, err
}

// request is one call of Page.
type request struct {
	*Scheduler
	pg     uint32
	query  objstore.ColdQuery
	cm     *objstore.Map
	now    time.Time
	budget int
}

func (r *request) run(g *group) (page objstore.ColdPage, err error) {
	volumes := []objstore.VolumeID{r.query.From}
	if !r.query.Only {
		if err := r.refresh(g); err != nil {
			return page, err
		}
		volumes = g.volumes
	}
	if !slices.Equal(g.rules, r.cm.Tier) {
		g.rules = r.cm.Tier
		for _, a := range g.accounts { // it may have stored its ancestors for the new rule
			a.notBefore, a.spreading.notBefore = time.Time{}, time.Time{}
		}
	}
	rules, spreads := r.cm.Tier.Poll() != 0 && !r.query.Only, r.cm.Spreads()
	i, _ := slices.BinarySearch(volumes, max(r.query.From, objstore.RootVolume+1))
	for ; i < len(volumes) && r.budget > 0 && len(page.Files) == 0; i++ {
		vol := volumes[i]
		if r.cm.Group(vol) != r.pg {
			continue
		}
		a := g.accounts[vol]
		if a == nil {
			a = &account{}
			g.accounts[vol] = a
		}
		var unfinished bool
		var err error
		if rules {
			unfinished, err = r.visit(vol, a, &page)
		}
		if idle := err == nil && !unfinished && len(page.Files) == 0; idle && spreads {
			unfinished, err = r.spread(vol, a, &page)
		}
		switch {
		case errors.Is(err, objstore.Elsewhere) || errors.Is(err, objstore.Unavailable):
			return objstore.ColdPage{}, err
		case err != nil:
			if !objstore.Gone(err) {
				r.log.Warn("cannot scan an account for tiering", "volume", vol, "err", err)
			}
			a.scan, a.notBefore = nil, r.now.Add(objstore.MaxTierPoll)
			a.spreading.notBefore = a.notBefore
			a.rule = a.ruleIn(r.cm.Tier, vol)
		case unfinished:
			page.Next = vol
			return page, nil
		}
	}
	if i < len(volumes) {
		page.Next = volumes[i]
	}
	return page, nil
}

// refresh lists the group's volumes, at most twice per polling interval.
func (r *request) refresh(g *group) (err error) {
	if !g.listed.IsZero() && (r.query.From != 0 || r.now.Sub(g.listed) < r.cm.Tier.Poll()/2) {
		return nil
	}
	if g.volumes, err = r.store.Volumes(r.pg); err != nil {
		return err
	}
	g.listed = r.now
	maps.DeleteFunc(g.accounts, func(vol objstore.VolumeID, _ *account) bool {
		_, exists := slices.BinarySearch(g.volumes, vol)
		return !exists
	})
	return nil
}

// visit advances a volume's scan, if one is due and the worker can act on it.
func (r *request) visit(vol objstore.VolumeID, a *account, page *objstore.ColdPage) (unfinished bool, err error) {
	if a.rule != a.ruleIn(r.cm.Tier, vol) {
		a.scan, a.notBefore = nil, time.Time{}
	}
	if r.now.Before(a.notBefore) || r.postpone(vol, a) {
		return false, nil
	}
	r.budget -= volumeCost
	defer r.checkTime()
	if err := r.store.View(r.pg, func(v volume.View) error { return r.prepare(v, vol, a) }); err != nil {
		return false, err
	}
	s := a.scan
	r.noteWaiting(s)
	if s == nil || !r.capable(s) || r.query.SkipHeld && r.held(vol, a) || s.worker != r.query.Worker && r.now.Before(s.reserved) {
		return false, nil
	}
	for !s.listing {
		if r.budget <= 0 {
			return true, nil
		}
		if err := r.search(vol, s); err != nil {
			return false, err
		}
	}
	if !s.due {
		if s.erase {
			a.erased = r.now
		}
		a.scan, a.notBefore = nil, s.next
		return false, nil
	}
	if s.worker != r.query.Worker { // the previous worker may have left a pack unwritten
		s.worker, s.after = r.query.Worker, objstore.MakeIno(vol, 0)
	}
	again := min(a.rule.Interval(), objstore.MaxTierPoll)
	s.reserved = r.now.Add(max(again, minReservation))
	if err := r.list(vol, s, page); err != nil || s.after != 0 {
		return true, err
	}
	a.scan, a.notBefore = nil, r.now.Add(again) // the next scan finds what failed to move
	return false, nil
}

// checkTime ends a request that has used up scanTime.
func (r *request) checkTime() {
	if r.clock.Since(r.now) > scanTime {
		r.budget = 0
	}
}

// postpone reschedules a volume whose rule is off, or whose current cutoff the previous leader
// had two polls to handle. The next cutoff includes any files that it left.
func (r *request) postpone(vol objstore.VolumeID, a *account) bool {
	if a.scan != nil {
		return false
	}
	domain, err := r.store.Domain(r.pg, vol)
	if err == nil {
		a.above, err = r.store.Ancestors(r.pg, vol)
	}
	if err != nil {
		return false // prepare reports it, if it concerns tiering
	}
	poll := r.cm.Tier.Poll()
	a.domain = domain
	a.rule = a.ruleIn(r.cm.Tier, vol)
	if until, rules := r.store.Predecessor(r.pg); a.rule.Off() {
		a.notBefore = r.now.Add(poll)
	} else if a.rule == a.ruleIn(rules, vol) {
		a.notBefore = cutoffAt(until.Add(-2*poll), a.rule, vol).Add(a.rule.Age() + a.rule.Interval())
	}
	return r.now.Before(a.notBefore)
}

// prepare starts a scan, or checks that the one in progress still has the right rule and key.
// It leaves no scan if no worker could move anything.
func (r *request) prepare(v volume.View, vol objstore.VolumeID, a *account) error {
	root, err := volume.GetAttr(v, objstore.VolumeRoot(vol))
	if err != nil {
		return err
	}
	key, err := volume.GetXattr(v, root.Ino, seal.KeyAttr)
	if err != nil && !errors.Is(err, objstore.NoAttr) {
		return err
	}
	if a.above, err = volume.AncestorsOf(v, vol); err != nil {
		return err
	}
	a.domain = root.Parent
	rule := a.ruleIn(r.cm.Tier, vol)
	if a.scan != nil && rule == a.rule && bytes.Equal(key, a.scan.key) {
		return nil
	}
	a.rule, a.scan = rule, nil
	removed := root.Nlink == 0 || root.Parent == root.Ino
	if rule.Off() || removed || bytes.Equal(key, seal.Destroyed()) || len(key) == 0 && r.cm.Pool(rule.Pool).Outside != nil {
		a.notBefore = r.now.Add(r.cm.Tier.Poll()) // the account may move to another domain
		return nil
	}
	cutoff := cutoffAt(r.now, rule, vol)
	chosen, err := newSelection(v, r.cm, vol, rule, cutoff, len(key) == 0 && erasure.Due(a.erased, r.now))
	if r.cm.Spreads() {
		chosen.spreadPool = r.cm.SpreadPool(a.above.After(root.Ino, a.domain))
	}
	if err == nil {
		a.scan = &scan{selection: chosen, key: key, after: objstore.MakeIno(vol, 0), next: cutoff.Add(rule.Age() + rule.Interval())}
	}
	return err
}

func (r *request) held(vol objstore.VolumeID, a *account) bool {
	return r.cm.Holds.CoveringNested(objstore.VolumeRoot(vol), a.domain, a.above).Active(func(age time.Duration) time.Time { return r.now.Add(-age) })
}

func (r *request) capable(s *scan) bool {
	return (len(s.key) == 0 || r.query.HasKeys) && (r.cm.Pool(s.pool).Outside == nil || slices.Contains(r.query.External, s.pool))
}

// advance scans one batch of inodes.
func (r *request) advance(s *scan, visit func(objstore.ColdFile) bool) error {
	defer r.checkTime()
	return r.store.View(r.pg, func(v volume.View) (err error) {
		var scanned int
		s.after, scanned, err = volume.SelectExtents(v, s.after, scanBatch, s.wants, visit)
		r.budget -= scanned
		return err
	})
}

// search looks for due extents in one batch. It ends at the first that needs a pack.
func (r *request) search(vol objstore.VolumeID, s *scan) error {
	if s.mutable != nil && !s.mutable.Done() {
		return r.searchMutable(s)
	}
	err := r.advance(s, func(f objstore.ColdFile) bool {
		s.due, s.merge = true, slices.ContainsFunc(f.Extents, objstore.Extent.Packable)
		return !s.merge
	})
	if err == nil && (s.merge || s.after == 0) {
		s.listing, s.after = true, objstore.MakeIno(vol, 0)
	}
	return err
}

// searchMutable reads one page of a directory.
func (r *request) searchMutable(s *scan) error {
	defer r.checkTime()
	return r.store.View(r.pg, func(v volume.View) error {
		return s.mutable.Step(func(dir objstore.Ino, after uint64, limit int) ([]objstore.DirEntry, error) {
			entries, err := volume.ReadDir(v, dir, after, limit, false)
			r.budget -= 1 + len(entries)
			return entries, err
		})
	})
}

// list fills a page. It leaves s.after at 0 at the end of the volume.
func (r *request) list(vol objstore.VolumeID, s *scan, page *objstore.ColdPage) error {
	*page = objstore.ColdPage{Volume: vol, Pool: s.pool, Key: s.key}
	size, extents, room := 0, 0, true
	for room && s.after != 0 && r.budget > 0 {
		err := r.advance(s, func(f objstore.ColdFile) bool {
			page.Files = append(page.Files, f)
			for _, e := range f.Extents {
				size, extents = size+int(e.Len), extents+1
			}
			room = len(page.Files) < objstore.MaxColdFiles && size < pageBytes && extents < pageExtents
			return room
		})
		if err != nil {
			return err
		}
	}
	return nil
}
