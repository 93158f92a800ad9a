package monrpc

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// joinTime is how long a monitor that has accepted the connection has for a join.
const joinTime = time.Minute

// joinGrace is how long a daemon that is asked to stop still waits for the response. Without
// it, the map could keep a member that no directory belongs to.
const joinGrace = 10 * time.Second

// joinContext limits one attempt to join. A busy monitor gets more time than an
// unreachable one: it may have redeemed the token already, so a retry would be refused.
func joinContext(ctx context.Context, conn *grpc.ClientConn) (context.Context, context.CancelFunc) {
	connecting, cancel := context.WithTimeout(ctx, attemptTime)
	conn.Connect()
	for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
		if state == connectivity.TransientFailure || !conn.WaitForStateChange(connecting, state) {
			return connecting, cancel // the call fails with the cause
		}
	}
	cancel()
	attempt, end := context.WithTimeout(context.WithoutCancel(ctx), joinTime)
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(joinGrace, end) })
	return attempt, func() { stop(); end() }
}
