package alert

import (
	"context"
	"slices"
	"time"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/health"
	"pillarbox/mon"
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
	store      []mon.HealthCheck // the same on every host
	own        []mon.HealthCheck // of this host's mounts and its connection
	blind      bool              // the store has not responded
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
	v.own = append(v.own, mon.HealthCheck{Code: code, Severity: mon.HealthErr, Summary: summary, Detail: []string{terminal.OneLine(err)}})
}

func (v *view) failStore(err error) {
	v.blind = true
	v.fail(codeUnreachable, "the store does not respond, so mail may be deferred", err)
}

func (v *view) read(ctx context.Context, s Store) {
	query := func(checks func(context.Context) ([]mon.HealthCheck, error)) ([]mon.HealthCheck, error) {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		return checks(ctx)
	}
	var err error
	v.singleNode = s.SingleNode()
	if v.store, err = query(s.Checks); err != nil {
		v.failStore(err)
	}
	if v.blind || v.singleNode {
		return
	}
	if v.own, err = query(s.MountChecks); err != nil {
		v.fail(codeUnresponsive, "a mount does not respond", err)
	}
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
