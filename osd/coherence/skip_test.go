package coherence

import (
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

func TestExpiryRetiresInodeNumbers(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*leader, *testClient)
		want uint64
	}{
		"clean end": {func(_ *leader, c *testClient) { c.Close() }, 0},
		"expiry":    {func(l *leader, _ *testClient) { l.clients = nil }, lostNumbers},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, l *leader) {
				next := func() (n uint64) {
					l.locked(func() {
						var err error
						n, err = volume.Next(l.committed, testVol)
						check(t, err)
					})
					return n
				}
				l.locked(func() {
					delta, _, err := volume.Apply(l.state, objstore.InitVolume{Vol: testVol, Parent: objstore.VolumeRoot(objstore.RootVolume), Mode: objstore.ModeDir}, 1)
					check(t, err)
					_, err = l.Propose(delta)
					check(t, err)
				})
				owner, before := l.reader(1), next()
				owner.propose(objstore.Request{Session: 1})
				c.end(l, owner)
				l.tick(LeaseTicks + 2)
				if skipped := next() - before; l.group.Owner(testVol) != 0 || skipped != c.want {
					t.Errorf("owner %d, %d numbers skipped, want %d", l.group.Owner(testVol), skipped, c.want)
				}
			})
		})
	}
}
