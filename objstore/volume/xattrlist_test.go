package volume

import (
	"errors"
	"fmt"
	"testing"

	"pillarbox/objstore"
)

// TestRootListsManyAttributes stands for a store with thousands of erasures.
func TestRootListsManyAttributes(t *testing.T) {
	const count = 300
	s := newStore(t, objstore.RootVolume, objstore.RootVolume+1)
	root, account := objstore.VolumeRoot(objstore.RootVolume), objstore.VolumeRoot(objstore.RootVolume+1)
	for i := range count {
		name := fmt.Sprintf("pillarbox.%0240d", i)
		s.must(objstore.SetXattr{Ino: root, Name: name})
		s.must(objstore.SetXattr{Ino: account, Name: name})
	}
	if names, err := ListXattr(&s.v, root); len(names) != count || err != nil {
		t.Errorf("the root lists %d of %d attributes: %v", len(names), count, err)
	}
	if _, err := ListXattr(&s.v, account); !errors.Is(err, objstore.TooBig) {
		t.Errorf("an account lists more than listxattr can return: %v", err)
	}
}
