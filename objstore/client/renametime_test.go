package client_test

import "testing"

// The client dies after each step of a rename. The new name must never show the old ctime.
func TestInterruptedRenameSetsCtime(t *testing.T) {
	f := &failing{OSD: openOSD(t), left: -1}
	c := newClient(t, f)
	domain, garbage := mustMkdir(t, c, root, "example.org"), mustMkdir(t, c, root, "_garbage")
	account := mustMkdir(t, c, domain, "alice")
	for steps := range 10 {
		before, err := c.GetAttr(t.Context(), account)
		want(t, err, nil)
		f.left = steps
		err = rename(c, domain, "alice", garbage, "alice")
		f.left = -1
		if err != nil {
			continue
		}
		after, err := c.Lookup(t.Context(), garbage, "alice")
		if err != nil || after.Ctime <= before.Ctime {
			t.Errorf("after %d steps the ctime went from %d to %d: %v", steps, before.Ctime, after.Ctime, err)
		}
		return
	}
	t.Fatal("the rename never succeeded")
}
