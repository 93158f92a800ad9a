package alert

import (
	"context"
	"errors"
	"slices"
	"time"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/monitoring/health"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// queryTimeout bounds a request to the monitors or a mount, which may hang.
const queryTimeout = 20 * time.Second

// The codes for the failures that keep health from responding.
const (
	codeUnreachable  = "STORE_UNREACHABLE"
	codeUnresponsive = "MOUNT_UNRESPONSIVE"
)

// view is the state of the store as one host sees it.
type view struct {
	host       string
	time       time.Time
	singleNode bool
	store      []monapi.HealthCheck // the same on every host
	own        []monapi.HealthCheck // of this host's mounts and its connection
	pending    []objstore.Shortening
	erasures   []monapi.AnnouncedErasure
	blind      bool // the store has not responded
	stopped    bool // a single-node store is known not to run

	// These describe a cluster.
	osds      []monapi.OSDStatus
	pools     []objstore.Pool
	mons      []objstore.MonInfo
	monsAway  []string
	mounts    []monapi.ClientInfo // also those that have stopped
	mountsErr error
}

// since also grows if a clock is set back, which must not hold up a message.
func (v view) since(t time.Time) time.Duration { return v.time.Sub(t).Abs() }

// hides reports whether a problem may persist although the view lacks it.
func (v view) hides(p problem) bool {
	elsewhere := p.Host != "" && p.Host != v.host
	switch {
	case !p.Confirmed:
		return elsewhere && v.since(p.Last) < CheckOverdue
	case v.blind || slices.ContainsFunc(v.store, isPlanned):
		return true
	}
	return elsewhere && v.since(p.Last) < hostRetention
}

func (v *view) fail(code, summary string, err error) {
	v.own = append(v.own, monapi.HealthCheck{Code: code, Severity: monapi.HealthErr, Summary: summary, Detail: []string{terminal.OneLine(err)}})
}

func (v *view) failStore(err error) {
	v.blind = true
	v.fail(codeUnreachable, "the store does not respond, so mail may be deferred", err)
}

func query[T any](ctx context.Context, read func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return read(ctx)
}

func (v *view) read(ctx context.Context, s Store) {
	v.singleNode = s.SingleNode()
	st, err := query(ctx, s.Health)
	if err != nil {
		v.failStore(err)
		v.stopped = v.singleNode && errors.Is(err, fault.NotRunning)
		return
	}
	v.store, v.pending, v.erasures = st.Checks, st.Pending, st.Erasures
	if v.singleNode {
		return
	}
	v.osds, v.pools, v.mons, v.monsAway = st.OSDs, st.Pools, st.Mons, st.Away
	if v.own, err = query(ctx, s.MountChecks); err != nil {
		v.fail(codeUnresponsive, "a mount does not respond", err)
	}
	v.mounts, v.mountsErr = query(ctx, func(ctx context.Context) ([]monapi.ClientInfo, error) {
		return monapi.ClientList.Call(ctx, s.Command, monapi.None{})
	})
	v.mounts = slices.DeleteFunc(v.mounts, func(c monapi.ClientInfo) bool { return c.Kind != monapi.MountClient || c.Revoked })
}

func remedy(code string, singleNode bool) string {
	switch {
	case code == codeUnresponsive || code == codeUnreachable && singleNode:
		return "Find the cause with `journalctl -e -u pillarbox-mount`, and run `systemctl restart pillarbox-mount`."
	case code == codeUnreachable:
		return "Start the servers that are down, check the network, and run `pillarbox doctor`. " +
			"If this machine has left the store for good, delete its state directory, normally " + StateDir + "."
	}
	return health.Remedy(code, singleNode)
}
