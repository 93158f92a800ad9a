package client_test

import (
	"testing"

	"pillarbox/objstore"
)

// One account with a name and no volume must not keep a single-node store from opening.
func TestPendingAccountWithoutVolume(t *testing.T) {
	o := openOSD(t)
	c, root := newClient(t, o), objstore.VolumeRoot(objstore.RootVolume)
	apply := func(ch objstore.Change) objstore.Result {
		t.Helper()
		res, err := c.Apply(t.Context(), ch, objstore.Committed)
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	vol := apply(objstore.ReserveVolume{Parent: root, Name: "alice"}).Attr.Ino.Volume()
	apply(objstore.AttachVolume{Vol: vol, Parent: root, Name: "alice"})
	apply(objstore.PendVolume{Vol: vol})
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if err := newClient(t, o).Close(); err != nil {
		t.Fatal(err)
	}
}
