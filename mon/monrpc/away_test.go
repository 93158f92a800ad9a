package monrpc

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pillarbox/objstore"
)

func TestAwayErrorNamesTheCause(t *testing.T) {
	for want, wire := range map[string]error{
		"the monitors have no quorum (a runs":          toWire(context.DeadlineExceeded),
		"no monitor is reachable (a does not respond)": status.FromContextError(context.DeadlineExceeded).Err(),
		"(a refuses connections)":                      status.Error(codes.Unavailable, `connection error: desc = "transport: Error while dialing: connect: connection refused"`),
		"(a fails: x509: certificate has expired)":     status.Error(codes.Unavailable, `connection error: desc = "transport: x509: certificate has expired"`),
	} {
		cause, _ := fromWire(wire)
		err := &awayError{map[string]string{"a": stateOf(cause)}, cause}
		if !strings.Contains(err.Error(), want) || !errors.Is(err, ErrAway) || !errors.Is(err, objstore.Unavailable) {
			t.Errorf("got %q, want %q", err, want)
		}
	}
}
