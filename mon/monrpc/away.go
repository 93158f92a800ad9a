package monrpc

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"pillarbox/objstore"
)

// awayError is ErrAway with its cause and its remedy.
type awayError struct {
	states map[string]string // of each monitor that was asked, by address
	last   error
}

func (e *awayError) Unwrap() []error { return []error{ErrAway, e.last} }

func (e *awayError) Error() string {
	cause := ErrAway.Error()
	var states []string
	for _, addr := range slices.Sorted(maps.Keys(e.states)) {
		states = append(states, addr+" "+e.states[addr])
		if e.states[addr] == withoutQuorum {
			cause = "the monitors have no quorum"
		}
	}
	return fmt.Sprintf("%s (%s); more than half of the monitors must run and reach each other: "+
		"check the network, and 'systemctl status pillarbox-mon' on each server; if one of two servers stays down, see 'pillarbox failover --help'",
		cause, strings.Join(states, ", "))
}

const withoutQuorum = "runs, but gets no timely response from a majority"

// stateOf describes a monitor by an error of fromWire. gRPC and the monitors pass on the cause only as text.
func stateOf(err error) string {
	text := strings.TrimSuffix(err.Error(), ": "+objstore.Unavailable.Error())
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
	}
	_, answered := errors.AsType[*answer](err)
	switch {
	case answered && has("monitor has no quorum", "etcdserver: no leader", "etcdserver: request timed out", "deadline exceeded"):
		return withoutQuorum
	case answered:
	case has("connection refused"):
		return "refuses connections"
	case has("no route to host", "network is unreachable"):
		return "is unreachable"
	case has("deadline exceeded", "i/o timeout", "error code: CANCEL"):
		return "does not respond"
	}
	if _, cause, ok := strings.Cut(text, `desc = "`); ok {
		text = strings.TrimSuffix(strings.TrimPrefix(cause, "transport: "), `"`)
	}
	return failsWith + text
}

const failsWith = "fails: "

// isAway reports whether an error of fromWire means an outage, and not, for example, the certificate of another cluster.
func isAway(err error) bool {
	_, answered := errors.AsType[*answer](err)
	return answered || !strings.HasPrefix(stateOf(err), failsWith)
}
