package osdrpc

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/connectivity"

	"pillarbox/osd/osdrpc/osdv1"
)

// Before version 1.84, gRPC counted the end of such a call twice. The link then became idle while
// the Raft stream was waiting for it, and never connected again.
func TestCanceledCallLeavesBusyLinkConnected(t *testing.T) {
	const idle = 50 * time.Millisecond
	a := newAuthority(t)
	_, addr := serve(t, a, 1, "", &fake{}, ServerOptions{})
	c, err := dial(addr, 1, a.config(t, roleOSD, "osd.0"), idle, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if _, err := osdv1.NewPeerClient(c.short).Raft(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.short.WaitForStateChange(t.Context(), connectivity.Connecting) // gRPC lets calls pass just before it reports Ready
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := c.Members(canceled, 0); err == nil {
		t.Fatal("a canceled call has succeeded")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*idle)
	defer cancel()
	if c.short.WaitForStateChange(ctx, connectivity.Ready) {
		t.Errorf("the link is %v, although a stream is open", c.short.GetState())
	}
}
