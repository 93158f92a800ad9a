package client_test

import (
	"errors"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
)

// A worker that fails before Reclaim must leave the request numbers to the next one.
func TestNoChangeBeforeReclaim(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, replicated(3, 2))
		state, err := c.client(client.Options{}).Suspend()
		if err != nil {
			t.Fatal(err)
		}
		root := objstore.VolumeRoot(objstore.RootVolume)
		create := func(cl *client.Client, name string) error {
			_, err := cl.Apply(t.Context(), objstore.Create{Parent: root, Name: name, Mode: objstore.ModeRegular | 0o600}, objstore.Committed)
			return err
		}
		if err := create(c.client(client.Options{Resume: state}), "early"); !errors.Is(err, objstore.Unavailable) {
			t.Errorf("change before Reclaim: %v", err)
		}
		fallback := c.client(client.Options{Resume: state})
		fallback.Reclaim()
		if err := create(fallback, "mail"); err != nil {
			t.Fatal(err)
		}
		if _, err := fallback.Lookup(t.Context(), root, "mail"); err != nil {
			t.Errorf("the acknowledged file: %v", err)
		}
	})
}
