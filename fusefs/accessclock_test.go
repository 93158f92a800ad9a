package fusefs

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/objstore"
)

// The helper's call can wait for the inode's lock behind a chmod, and the kernel stores its response.
func TestReplayDoesNotUndoChmod(t *testing.T) {
	var r raw
	home := objstore.VolumeRoot(7)
	rp := &replay{
		attrs:  map[objstore.Ino]objstore.Attr{home: {Ino: home, Mode: objstore.ModeDir}},
		readAt: map[objstore.Ino]uint64{home: r.access.now(home)},
	}
	var in fuse.SetAttrIn
	in.NodeId = uint64(home)
	if st := r.setAttrAgain(rp, &in, &fuse.AttrOut{}); !st.Ok() {
		t.Fatalf("before the chmod: %v", st)
	}
	r.access.advance(home)
	st := r.setAttrAgain(rp, &in, &fuse.AttrOut{})
	if readsAgain, _ := rp.outcome(); st.Ok() || !readsAgain {
		t.Errorf("after the chmod: status %v, reads the attributes again: %t", st, readsAgain)
	}
}
