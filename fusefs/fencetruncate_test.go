package fusefs

import (
	"log/slog"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/cachefs"
	"pillarbox/cachefs/storetest"
	"pillarbox/objstore"
)

// TestSetAttrRefusesFencedHandle checks that ftruncate(2) consults the handle, which cachefs.FS.SetAttr never sees.
func TestSetAttrRefusesFencedHandle(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	fs, err := cachefs.New(storetest.New(), cachefs.Options{Base: ctx})
	must(err)
	defer func() { must(fs.Close()) }()
	a, h, err := fs.Create(ctx, objstore.Create{Parent: 1, Name: "f", Mode: objstore.ModeRegular | 0o600})
	must(err)
	defer h.Release()
	const fh = 1
	r := &raw{fs: fs, ctx: ctx, log: slog.New(slog.DiscardHandler)}
	r.handles.m = map[uint64]*handle{fh: {Handle: h, file: &openFile{record: &record{}}}}
	truncate := func(size uint64) fuse.Status {
		var in fuse.SetAttrIn
		in.NodeId, in.Valid, in.Fh, in.Size = uint64(a.Ino), fuse.FATTR_FH|fuse.FATTR_SIZE, fh, size
		return r.SetAttr(nil, &in, &fuse.AttrOut{})
	}
	if st := truncate(100); st != fuse.OK {
		t.Fatalf("truncate under a valid lease: %v", st)
	}

	_, err = h.Write(ctx, []byte("lost with the lease"), 0, cachefs.WriteOptions{})
	must(err)
	fs.Void(func(objstore.VolumeID) bool { return true }, true)
	if st := truncate(0); st == fuse.OK {
		t.Error("the fenced handle truncated the file")
	}
	if a, err := fs.GetAttr(ctx, a.Ino); err != nil || a.Size != 100 {
		t.Errorf("size %d, %v, want 100", a.Size, err)
	}
}
