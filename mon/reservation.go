package mon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/core/moncmd"
	"pillarbox/mon/internal/db"
	"pillarbox/objstore"
)

// keyStop holds the only reservation, or null. It is never deleted, so that its
// revision reveals a reservation that began and ended during a check.
const keyStop = db.PrefixRecord + "stop"

// runWord begins the word of a monitor's key that differs after each restart.
const runWord = "run="

var errReservationChanged = errors.New("another request changed the reservation")

// reservation is the value of keyStop.
type reservation struct {
	StopReservation
	ID   string            `json:"id"`   // of the request
	Runs map[string]string `json:"runs"` // of each daemon when it was reserved; empty if it was down

	// Absent up to release 0.5.
	Hosts []string         `json:"hosts,omitempty"` // that stop as a whole
	Jobs  []moncmd.JobKind `json:"jobs,omitempty"`  // of these hosts
}

// run returns the word that identifies a monitor's process. An older release has none.
func (a announced) run() string {
	for _, word := range a.words {
		if strings.HasPrefix(word, runWord) {
			return word
		}
	}
	return ""
}

// daemonRuns identifies the process of every daemon in the map, by "" if it is down.
func daemonRuns(cm *objstore.Map, mons map[string]announced) map[string]string {
	runs := map[string]string{}
	for _, o := range cm.OSDs {
		name := fmt.Sprint("osd.", o.ID)
		if runs[name] = ""; o.Up {
			runs[name] = runWord + o.Run
		}
	}
	for _, mon := range cm.Mons {
		runs[mon.Name] = ""
		if said, up := mons[mon.Name]; up {
			runs[mon.Name] = cmp.Or(said.run(), fmt.Sprint("lease=", said.lease))
		}
	}
	return runs
}

// awaited returns the daemons that have not restarted. One that was already down, such as
// the OSD of a dead disk, counts only if all were.
func (r *reservation) awaited(runs map[string]string) (names []string) {
	someRan := slices.ContainsFunc(slices.Collect(maps.Values(r.Runs)), func(run string) bool { return run != "" })
	for name, was := range r.Runs {
		if now, exists := runs[name]; exists && (now == "" || now == was) && (was != "" || !someRan) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (r *reservation) covers(daemons []string) bool {
	return !slices.ContainsFunc(daemons, func(name string) bool { _, reserved := r.Runs[name]; return !reserved })
}

func (r *reservation) refuse(v *StopVerdict) {
	message := fmt.Sprintf("%s; if that stop was abandoned, run 'pillarbox osd ok-to-stop --release %s'", r.String(), strings.Join(r.Targets, " "))
	v.OK, v.Reasons = false, append(v.Reasons, StopReason{Code: StopReserved, Message: message})
}

// readReservation returns the reservation in force or nil, and the revision of its key. It
// clears one that has ended, so that a later failure of its daemons does not revive it.
// Every monitor's balancer calls it once a second.
func readReservation(ctx context.Context, m *Monitor) (*reservation, int64, error) {
	for {
		res, err := database{m}.Get(ctx, keyStop)
		if err != nil || len(res.Kvs) == 0 {
			return nil, 0, err
		}
		rev := res.Kvs[0].ModRevision
		r, err := db.Decode[*reservation](keyStop, res.Kvs[0].Value)
		if err != nil || r == nil {
			return nil, rev, err
		}
		runs, err := currentRuns(ctx, m, r)
		if err != nil {
			return nil, 0, err
		}
		if r.Awaited = r.awaited(runs); len(r.Awaited) > 0 && m.now().Before(r.Expires) {
			return r, rev, nil
		}
		ended, err := db.PutRecord(keyLastStop, endedStop{*r, m.now().UTC()})
		if err != nil {
			return nil, 0, err
		}
		switch err := storeReservation(ctx, m, nil, rev, ended); {
		case err == nil:
			m.log.Info("the reservation of a stop ended", "targets", r.Targets, "expired", len(r.Awaited) > 0)
		case !errors.Is(err, errReservationChanged): // health must work while the database refuses writes
			m.log.Warn("cannot clear the reservation of a stop", "err", err)
			return nil, rev, nil
		}
	}
}

// currentRuns identifies the processes that a reservation may await.
func currentRuns(ctx context.Context, m *Monitor, r *reservation) (map[string]string, error) {
	cm, err := m.Map(ctx)
	if err != nil {
		return nil, err
	}
	mons, err := m.monsThere(ctx)
	if err != nil {
		return nil, err
	}
	runs := daemonRuns(cm, mons)
	if slices.ContainsFunc(r.Hosts, func(host string) bool { return r.covers([]string{mountPrefix + host}) }) {
		if known, err := readHosts(ctx, m); err == nil {
			maps.Copy(runs, mountRuns(known.Mounts()))
		} else { // it writes, and health must work while the database refuses that
			m.log.Debug("cannot read the mounts; the reservation stays", "err", err)
			return r.Runs, nil
		}
	}
	return runs, nil
}

// storeReservation replaces revision rev of the record, or fails with errReservationChanged.
func storeReservation(ctx context.Context, m *Monitor, r *reservation, rev int64, more ...clientv3.Op) error {
	put, err := db.PutRecord(keyStop, r)
	if err != nil {
		return err
	}
	if err := m.grantRecordLease(ctx); err != nil {
		return m.cause(err)
	}
	if ok, err := m.commit(ctx, keyStop, rev, append(more, put)...); err != nil || ok {
		return err
	}
	return errReservationChanged
}

func reserveStop(m *Monitor, ctx context.Context, req moncmd.Reservation) (StopVerdict, error) {
	for {
		if v, err := tryReserve(ctx, m, req); !errors.Is(err, errReservationChanged) {
			return v, err
		}
	}
}

// tryReserve reads the record before the cluster's state, so the verdict includes the effects of the previous stop.
func tryReserve(ctx context.Context, m *Monitor, req moncmd.Reservation) (StopVerdict, error) {
	held, rev, err := readReservation(ctx, m)
	if err != nil {
		return StopVerdict{}, err
	}
	c, err := newStopCheck(ctx, m, req.Stop)
	if err != nil {
		return StopVerdict{}, err
	}
	v := c.decide()
	if held != nil && held.ID != req.ID {
		held.refuse(&v)
	}
	if !v.OK {
		return v, nil
	}
	for _, name := range slices.Sorted(maps.Keys(c.mons.there)) {
		if c.mons.there[name].run() == "" {
			v.Warnings = append(v.Warnings, name+" runs an older release, and ignores the reservation when it answers a check without --reserve")
		} else if len(v.Mounts) > 0 && !slices.Contains(c.mons.there[name].words, featureReboot) {
			return StopVerdict{}, fmt.Errorf("%s runs an older release, which cannot reserve a host without daemons; upgrade it: %w", name, objstore.Unsupported)
		}
	}
	actor, _ := ActorOf(ctx)
	r := &reservation{StopReservation{Targets: c.targets, By: cmp.Or(actor.User, actor.Name), Expires: c.now.Add(req.TTL).UTC()}, req.ID, map[string]string{}, c.stopHosts, c.stoppedJobs()}
	runs := daemonRuns(c.cm, c.mons.there)
	maps.Copy(runs, mountRuns(c.mounts))
	for _, name := range v.Daemons() {
		r.Runs[name] = runs[name]
	}
	r.Awaited, v.Reservation = r.awaited(runs), &r.StopReservation
	req.ID = "" // of no use in the audit log
	command := CommandText(moncmd.AuditWords(moncmd.StopReserve.Encode(req))...)
	return v, m.access.Audited(ctx, command, func() error { return storeReservation(ctx, m, r, rev) })
}

// releaseStop needs the reserved targets, so that a late command does not end the reservation for another host.
func releaseStop(m *Monitor, ctx context.Context, req moncmd.Stop) (Changed, error) {
	cm, err := m.Map(ctx)
	if err != nil {
		return Changed{}, err
	}
	held, rev, err := readReservation(ctx, m)
	if err != nil || held == nil {
		return Changed{Epoch: cm.Epoch, Note: "no stop is reserved"}, err
	}
	if !slices.Equal(req.Targets, held.Targets) { // these may no longer exist
		c, err := newStopCheck(ctx, m, req)
		if err != nil {
			return Changed{}, err
		}
		if !slices.Equal(slices.Sorted(slices.Values(c.targets)), slices.Sorted(slices.Values(held.Targets))) {
			return Changed{}, fmt.Errorf("the reservation is for %s, not for %s: %w", strings.Join(held.Targets, " "), strings.Join(c.targets, " "), objstore.NotPermitted)
		}
	}
	if err := storeReservation(ctx, m, nil, rev); err != nil && !errors.Is(err, errReservationChanged) { // or it has just ended
		return Changed{}, err
	}
	return Changed{Epoch: cm.Epoch}, nil
}
