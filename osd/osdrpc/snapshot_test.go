package osdrpc

import (
	"errors"
	"testing"

	"pillarbox/objstore"
	"pillarbox/osd/osdrpc/osdv1"
)

// TestSnapshotIsOptional checks the error that makes a peer fall back to PullGroup.
// The cluster tests cover transfers between real OSDs.
func TestSnapshotIsOptional(t *testing.T) {
	a := newAuthority(t)
	_, addr := serve(t, a, 3, "", &fake{}, ServerOptions{})
	if _, err := connect(t, addr, 3, a.config(t, "osd", "osd.4")).OpenSnapshot(t.Context(), 1); !errors.Is(err, objstore.Unsupported) {
		t.Errorf("a backend without snapshots: %v", err)
	}
	if _, err := connect(t, addr, 3, a.config(t, "client", "client.mx1")).OpenSnapshot(t.Context(), 1); !errors.Is(err, objstore.NotPermitted) {
		t.Errorf("a client opens a snapshot: %v", err)
	}
	if _, err := connect(t, addr, 3, a.config(t, "client", "client.mx1")).OpenState(t.Context(), 1); !errors.Is(err, objstore.Unsupported) {
		t.Errorf("a client follows a backend without snapshots: %v", err)
	}
}

// TestUnknownCallIsUnsupported calls a method that the server lacks, as a newer OSD does.
func TestUnknownCallIsUnsupported(t *testing.T) {
	a := newAuthority(t)
	_, addr := serve(t, a, 3, "", &fake{}, ServerOptions{})
	c := connect(t, addr, 3, a.config(t, "osd", "osd.4"))
	err := c.bulk.Invoke(t.Context(), "/"+servicePrefix+"Peer/Future", &osdv1.Done{}, &osdv1.Done{})
	if err = c.fail(t.Context(), err); !errors.Is(err, objstore.Unsupported) {
		t.Errorf("an unknown method: %v", err)
	}
}
