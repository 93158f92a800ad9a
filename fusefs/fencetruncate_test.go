package fusefs

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/objstore"
)

// TestSetAttrRefusesFencedHandle checks that ftruncate(2) consults the handle, which cachefs.FS.SetAttr never sees.
func TestSetAttrRefusesFencedHandle(t *testing.T) {
	m := newUnmounted(t)
	file, fh := m.createFile(0, "f")
	truncate := func(size uint64) fuse.Status {
		var in fuse.SetAttrIn
		in.NodeId, in.Valid, in.Fh, in.Size = file.NodeId, fuse.FATTR_FH|fuse.FATTR_SIZE, fh, size
		return m.SetAttr(nil, &in, &fuse.AttrOut{})
	}
	if st := truncate(100); st != fuse.OK {
		t.Fatalf("truncate under a valid lease: %v", st)
	}

	_, st := m.Write(nil, &fuse.WriteIn{InHeader: file, Fh: fh, Size: 4}, []byte("lost"))
	m.ok(st)
	m.expireLease()
	if st := truncate(0); st == fuse.OK {
		t.Error("the fenced handle truncated the file")
	}
	if a, err := m.fs.GetAttr(t.Context(), objstore.Ino(file.NodeId)); err != nil || a.Size != 100 {
		t.Errorf("size %d, %v, want 100", a.Size, err)
	}
}
