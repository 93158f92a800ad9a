package rescue

import (
	"testing"

	"pillarbox/objstore"
)

func TestObjectsKeepTheirRecords(t *testing.T) {
	const bucket, object, implicit = `{"owner":"maddy"}`, `{"size":4,"user":{"guid":"ZzE="}}`, "1"
	live := newStore(t, "a")
	live.apply(objstore.SetXattr{Ino: live.dirAt("/old"), Name: objstore.S3BucketAttr, Value: []byte(bucket)})
	lost := live.fork()
	lost.apply(objstore.SetXattr{Ino: lost.dirAt("/new"), Name: objstore.S3BucketAttr, Value: []byte(bucket)})
	for _, prefix := range []string{"/old/alice", "/new/alice"} {
		lost.apply(objstore.SetXattr{Ino: lost.appendTo(prefix+"/1", "text"), Name: objstore.S3ObjectAttr, Value: []byte(object)})
		lost.apply(objstore.SetXattr{Ino: lost.dirAt(prefix), Name: objstore.S3ImplicitAttr, Value: []byte(implicit)})
	}
	for _, key := range []string{"/old/empty", "/old/both"} {
		lost.apply(objstore.SetXattr{Ino: lost.dirAt(key), Name: objstore.S3ObjectAttr, Value: []byte(object)})
	}
	live.apply(objstore.SetXattr{Ino: live.dirAt("/old/both"), Name: objstore.S3ObjectAttr, Value: []byte(object)})
	lost.put("/old/same", "/old/file/below")
	live.appendTo("/old/same", "other text")
	live.put("/old/file")
	live.put("/bob/cur/1") // takes the volume ID of the new bucket

	live.want("notes", live.rescue(lost).Notes,
		`the objects in /old/rescued-1 get their keys only after: rsync -aX --ignore-existing MOUNT/old/rescued-1/ MOUNT/old`,
		`the objects in /new/rescued-1 get their keys only after: rsync -aX --ignore-existing MOUNT/new/rescued-1/ MOUNT/new`,
		"another object has the key of /old/rescued-1/same, so rsync skips it; choose one before you delete that directory",
		"another object has the key of /old/rescued-1/file/below, so rsync skips it; choose one before you delete that directory",
		"the S3 user maddy owns the new bucket new only after: pillarbox s3 grant new maddy write")
	store := Store{live.FS, live.Client}
	if a, err := store.target().Stat(t.Context(), "/old/rescued-1/both"); a != nil || err != nil {
		t.Errorf("an object that the store has is saved too (%v)", err)
	}
	for _, want := range []struct{ path, name, value string }{
		{"/old/rescued-1/alice/1", objstore.S3ObjectAttr, object},
		{"/new/rescued-1/alice/1", objstore.S3ObjectAttr, object},
		{"/new/rescued-1/alice", objstore.S3ImplicitAttr, implicit},
		{"/old/rescued-1/empty", objstore.S3ObjectAttr, object},
		{"/new", objstore.S3BucketAttr, bucket},
	} {
		a, err := store.target().Stat(t.Context(), want.path)
		if err != nil || a == nil {
			t.Fatalf("%s is missing: %v", want.path, err)
		}
		if got, err := store.xattr(t.Context(), a.Ino, want.name); got != want.value {
			t.Errorf("%s of %s is %q (%v), want %q", want.name, want.path, got, err, want.value)
		}
	}
}
