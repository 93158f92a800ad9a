// Package accountwatch finds the quotas that are nearly full, the unfinished restores, and the
// volumes that take much of a disk.
// Every replica checks its accounts, so their warnings outlast a change of leader.
// The summaries are cached, and only changed accounts are read.
// The leader of the root volume checks the domains.
package accountwatch

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/osd/domains"
	"pillarbox/osd/replica"
)

const (
	// nearQuotaPercent is the usage from which health warns.
	nearQuotaPercent = 90
	// maxListed limits the accounts, and the domains, in each heartbeat.
	maxListed = 20

	// The pause between two checks is checkEvery, plus checkPerItem for each account and directory.
	checkEvery   = 10 * time.Second
	checkPerItem = time.Millisecond
)

// NearQuota is an account or a domain that has used most of its quota.
type NearQuota struct {
	Dir     objstore.Ino
	Percent int  // at most 100
	Files   bool // the limit on files is nearer than the limit on bytes
}

// Watcher checks the accounts of one OSD. Set all its fields before Run.
type Watcher struct {
	Replicas *replica.Set
	Map      func() *objstore.Map
	Pace     func(step func() error) error // runs a step within the I/O budget
	// ReadDir returns the quota and the entries of a directory of the root volume.
	ReadDir func(pg uint32, dir objstore.Ino) (quota.Amount, domains.Listing, error)
	Sum     domains.Loader
	Disks   func() (Disks, error)
	Log     *slog.Logger

	mu                sync.Mutex // a leaf; only Run writes
	accounts, domains []NearQuota
	restoring         []objstore.Ino
	large             []LargeVolume
}

// Near returns the fullest domains and accounts of the last check.
func (w *Watcher) Near() []NearQuota {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Concat(w.domains, w.accounts)
}

// Restoring returns the top directories of some accounts that a restore has closed.
func (w *Watcher) Restoring() []objstore.Ino {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.restoring)
}

// Run repeats the check until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	var due time.Time
	led := false
	for range wait.Ticks(ctx, time.Second) {
		wasLeader := led
		root, err := w.Replicas.Group(w.Map().Group(objstore.RootVolume))
		led = err == nil && root.Status().Refusal == nil
		if elected := led && !wasLeader; time.Now().Before(due) && !elected {
			w.dropRestored()
			continue
		}
		accounts, restoring, items := w.checkAccounts()
		large := w.checkSizes()
		var near []NearQuota
		if led {
			var dirs int
			near, dirs = w.checkDomains(ctx, root.ID())
			items += dirs
		}
		w.mu.Lock()
		w.accounts, w.domains = fullest(accounts), fullest(near)
		w.restoring, w.large = restoring, large
		w.mu.Unlock()
		due = time.Now().Add(checkEvery + time.Duration(items)*checkPerItem)
	}
}

// dropRestored ends a warning without waiting for the next check.
func (w *Watcher) dropRestored() {
	rest := slices.DeleteFunc(slices.Clone(w.restoring), func(top objstore.Ino) (restored bool) {
		if g, err := w.Replicas.Group(w.Map().Group(top.Volume())); err == nil {
			g.EachAccount([]objstore.VolumeID{top.Volume()}, func(_ objstore.VolumeID, a replica.Account) { restored = !a.Restoring })
		}
		return restored
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.restoring = rest
}

func (w *Watcher) checkAccounts() (near []NearQuota, restoring []objstore.Ino, checked int) {
	for _, g := range w.Replicas.Hosted() {
		volumes, err := g.LoadAccounts(w.Pace)
		if err != nil { // health reports the state of the group
			w.Log.Debug("cannot check the quotas of accounts; retrying later", "pg", g.ID(), "err", err)
		}
		g.EachAccount(volumes, func(vol objstore.VolumeID, a replica.Account) {
			if vol != objstore.RootVolume {
				near = appendIfNear(near, objstore.VolumeRoot(vol), a.Usage)
			}
			if a.Restoring && len(restoring) < maxListed {
				restoring = append(restoring, objstore.VolumeRoot(vol))
			}
		})
		checked += len(volumes)
	}
	return near, restoring, checked
}

// checkDomains visits the directories of the root volume, which is in group pg. If it cannot read one of them,
// the domains that it has not summed keep their previous result.
func (w *Watcher) checkDomains(ctx context.Context, pg uint32) (near []NearQuota, checked int) {
	var failure error
	done := map[objstore.Ino]bool{}
	for pending := []objstore.Ino{objstore.VolumeRoot(objstore.RootVolume)}; len(pending) > 0 && ctx.Err() == nil; pending = pending[1:] {
		dir := pending[0]
		if _, seen := done[dir]; seen { // a concurrent rename can show a directory twice
			continue
		}
		var u quota.Usage
		var below domains.Listing
		err := w.Pace(func() (err error) { u.Limit, below, err = w.ReadDir(pg, dir); return err })
		if err == nil && u.Limit != (quota.Amount{}) {
			u, _, err = w.Sum(ctx, dir)
		}
		if done[dir] = err == nil; err == nil {
			near = appendIfNear(near, dir, u)
		} else if !objstore.Gone(err) {
			failure = err
		}
		pending, checked = append(pending, below.Dirs...), checked+1+len(below.Accounts)
	}
	if failure != nil {
		w.Log.Debug("cannot check the quotas of all domains; retrying later", "err", failure)
		near = append(near, slices.DeleteFunc(slices.Clone(w.domains), func(q NearQuota) bool { return done[q.Dir] })...)
	}
	return near, checked
}

func appendIfNear(list []NearQuota, dir objstore.Ino, u quota.Usage) []NearQuota {
	percent := func(used, limit uint64) int {
		if limit == 0 {
			return 0
		}
		return int(100 * float64(min(used, limit)) / float64(limit))
	}
	bytes, files := percent(u.Used.Bytes, u.Limit.Bytes), percent(u.Used.Files, u.Limit.Files)
	if max(bytes, files) < nearQuotaPercent {
		return list
	}
	return append(list, NearQuota{dir, max(bytes, files), files > bytes})
}

func fullest(list []NearQuota) []NearQuota {
	slices.SortFunc(list, func(a, b NearQuota) int { return cmp.Or(b.Percent-a.Percent, cmp.Compare(a.Dir, b.Dir)) })
	return slices.Clone(list[:min(len(list), maxListed)])
}
