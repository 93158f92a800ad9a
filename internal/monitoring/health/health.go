// Package health applies the monitors' health model to what runs on one host:
// a single-node store, a cluster's mount, or a log shipper.
package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/host/version"
	"pillarbox/mon/healthcode"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/osd"
)

// IDsLow is the code for a range of IDs that is half used.
const IDsLow = healthcode.IDsLow

// ClusterUnknown is the code of a report that covers a cluster's mount, but not the cluster.
const ClusterUnknown = healthcode.ClusterUnknown

// PoolUnknown is the code of a report on a cluster that lacks the state of its external pools.
const PoolUnknown = healthcode.PoolUnknown

// Raise adds a check to st for each error that is not nil. An error without a
// health code means that the state of the store is unknown.
func Raise(st *monapi.Status, errs ...error) {
	for _, err := range errs {
		if err == nil {
			continue
		}
		p := &objstore.Problem{Code: objstore.PGAvailability, Err: err}
		errors.As(err, &p)
		add(st, p.Code, terminal.Escape(p.Err.Error()))
	}
}

// add raises a check, or adds details to it.
func add(st *monapi.Status, code objstore.HealthCode, detail ...string) {
	st.Add(monapi.HealthCheck{Code: string(code), Severity: healthcode.Severity(code, healthcode.Confirmed), Summary: healthcode.Summary(code), Detail: detail})
}

// Remedy returns the advice for the code of a check; see healthcode.Remedy.
func Remedy(code string, singleNode bool) string { return healthcode.Remedy(code, singleNode) }

// Lines returns each detail of each check as "CODE: detail".
func Lines(st *monapi.Status) []string {
	lines := []string{}
	for _, c := range st.Checks {
		for _, detail := range c.Detail {
			lines = append(lines, c.Code+": "+detail)
		}
	}
	return lines
}

// Level is the value of the pillarbox_health metric.
func Level(st *monapi.Status) int {
	return slices.Index([]string{monapi.HealthOK, monapi.HealthWarn, monapi.HealthErr}, st.Health)
}

// Report is an OSD's state as the monitors and the metrics take it.
func Report(ctx context.Context, o *osd.OSD) monapi.Report {
	st := o.Stats()
	r := monapi.Report{
		Epoch: st.Epoch, Groups: st.Groups, Leads: st.Leads, Degraded: st.Degraded, Receiving: st.Receiving,
		Missing: uint64(st.Missing), Lost: uint64(st.Lost), Moved: uint64(st.Moved), Unchecked: st.Unchecked,
		Bad: st.Bad, Damaged: st.Damaged[:min(len(st.Damaged), monapi.MaxDamaged)], Unasked: st.Unasked,
		Pools: map[int]monapi.PoolUse{}, Quorums: st.Quorums,
		Misplaced: st.Misplaced, Files: o.LedFiles(), LogEnds: st.LogEnds,
		ReceivingBytes: uint64(st.ReceivingBytes), MissingBytes: uint64(st.MissingBytes),
	}
	trash := o.TrashStatus()
	r.Trash = monapi.TrashReport{Counting: !trash.Counted, Bytes: trash.Bytes, Evicted: trash.Eviction.Time, EvictedThrough: trash.Eviction.Deleted}
	if e := trash.Eviction; !e.Time.IsZero() {
		r.Trash.EvictedAccount, r.Trash.EvictedAccountBytes = objstore.VolumeRoot(e.Account), e.AccountBytes
	}
	r.Trash.HeldBytes = trash.HeldBytes
	r.Trash.DelaySeconds = int64(trash.Delay.Seconds())
	if st.ErasureFailure != nil {
		r.Trash.ErasureFailure = terminal.Escape(st.ErasureFailure.Error())
	}
	last, p := o.ScrubState()
	r.Scrub = &monapi.ScrubReport{Ended: last.Ended, Skipped: len(last.Skipped), Lost: st.LostChunks, Unrepaired: terminal.Escape(st.Unrepaired)}
	r.FilesChecked, r.Inconsistent, r.BadChunks = last.FilesChecked, last.Inconsistent, st.BadChunks[:min(len(st.BadChunks), monapi.MaxDamaged)]
	r.DBDir, r.CoveredAt, r.SkippedAt = st.DBDir, last.CoveredAt, map[uint32]int64{}
	for _, pg := range last.Skipped {
		r.SkippedAt[pg] = cmp.Or(last.Started, last.Ended).Unix()
	}
	r.Absent = o.AbsentGroups() // after Stats, so that it is no older than Epoch
	r.Closed, r.ClosedUnknown = o.ClosedAccounts()
	r.HighVolume, r.HighInode = o.HighIDs()
	r.ScrubOverdue, r.Version = p.Overdue(time.Now()), version.String()
	r.TierStalled, r.Restoring = o.TierStalled(st), o.Restoring()
	for _, q := range o.NearQuotas() {
		r.NearQuotas = append(r.NearQuotas, monapi.NearQuota(q))
	}
	for _, v := range o.LargeVolumes() {
		r.LargeVolumes = append(r.LargeVolumes, monapi.LargeVolume(v))
	}
	if s := r.Scrub; p != nil {
		s.Started, s.Running, s.Groups, s.TotalGroups, s.Chunks, s.TotalChunks = p.Started, p.Running, p.Groups, p.TotalGroups, p.Chunks, p.TotalChunks
	}
	if st.Failure != nil {
		r.Failure = terminal.Escape(st.Failure.Error())
		for _, dir := range st.Dirs {
			r.Failure += terminal.Escape("; directory " + dir + " is on " + mountpoint.Device(dir))
		}
	}
	for _, dir := range st.Quarantined {
		r.Quarantined = append(r.Quarantined, terminal.Quote(dir))
	}
	if st.Unchecked {
		r.Seen = uint64(st.Seen)
	}
	db, dbErr := o.DatabaseSpace()
	if d, err := o.Space(ctx); err == nil && dbErr == nil {
		r.Total, r.Free, r.DBTotal, r.DBFree = d.Total, d.Free, db.Total, db.Free
	}
	for _, d := range st.Replicas {
		if d.Replaced {
			r.Replaced = append(r.Replaced, d.String())
		} else {
			r.Differ = append(r.Differ, d.String())
		}
	}
	r.Space = &monapi.SpaceReport{}
	r.Space.Pools, r.Space.Counted = o.PoolSpace()
	for id, u := range o.PoolUse() {
		r.Pools[id] = monapi.PoolUse{Chunks: uint64(u.Chunks), Bytes: uint64(u.Bytes)}
	}
	return r
}

// DamagedInodes lists the files that the OSDs in st report as damaged, with no good copy.
func DamagedInodes(st *monapi.Status) (inos []objstore.Ino) {
	for _, o := range st.OSDs {
		if o.Report != nil && o.Report.LostChunks() > 0 {
			inos = append(inos, o.Report.Damaged...)
		}
	}
	return inos
}

// NameDamage adds the paths of damaged files to the check that reports them.
func NameDamage(ctx context.Context, st *monapi.Status, tree objstore.Tree) {
	if inos := DamagedInodes(st); len(inos) > 0 {
		add(st, healthcode.OSDScrubErrors, Describe(ctx, tree, inos)...)
	}
}

// Describe returns one line for each name of each damaged file.
func Describe(ctx context.Context, tree objstore.Tree, inos []objstore.Ino) (lines []string) {
	inos = slices.Clone(inos)
	for i, ino := range inos {
		if ino == objstore.PackIno(ino.Volume()) {
			inos[i] = objstore.VolumeRoot(ino.Volume())
		}
	}
	slices.Sort(inos)
	inos = slices.Compact(inos)
	paths, err := objstore.Paths(ctx, tree, inos)
	for _, ino := range inos {
		what := "damaged file "
		if ino.IsVolumeRoot() {
			what = "damaged pack of small messages in "
		}
		for _, p := range paths[ino] {
			lines = append(lines, what+terminal.Quote(p))
		}
		switch {
		case len(paths[ino]) > 0:
		case err != nil:
			lines = append(lines, fmt.Sprintf("damaged inode %d, path unknown: %s", uint64(ino), terminal.Escape(err.Error())))
		default:
			lines = append(lines, fmt.Sprintf("damaged inode %d, which has been deleted%s", uint64(ino), purgeHint(ctx, tree, ino)))
		}
	}
	return lines
}

// purgeHint says where to look for a deleted file that the trash may keep.
func purgeHint(ctx context.Context, tree objstore.Tree, ino objstore.Ino) string {
	account, err := objstore.DirPath(ctx, tree, objstore.VolumeRoot(ino.Volume()))
	if err != nil {
		return "; purge the trash of removed accounts"
	}
	return "; purge the trash of " + terminal.Quote(account)
}
