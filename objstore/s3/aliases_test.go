package s3

import (
	"context"
	"time"

	"pillarbox/objstore"
)

// apidiff does not look behind an alias of an internal type, so the compiler checks the released
// fields and methods here. The types bare and one implement exactly Namespace and Users.
var (
	_ = User{
		ID: "", Name: "", Email: "", Uid: uint32(0), Gid: uint32(0), Suspended: false, Grants: map[string]string{},
		Quota: uint64(0), GrantDirs: map[string]objstore.Ino{}, Created: time.Time{},
	}
	_ error     = &Error{Code: "", Message: "", Status: 0, Headers: map[string]string{}}
	_ Namespace = bare{}
	_           = func(b BucketInfo) (objstore.Ino, time.Time) { return b.Bound.Dir, b.Bound.OwnerCreated }
	_ Tree      = bare{}
	_ Users     = one{}
	_ File      = interface {
		Read(context.Context, []byte, uint64) (int, error)
		Write(context.Context, []byte, uint64) (int, error)
		Release()
	}(File(nil))
	_ Excluder = interface {
		Exclusive(context.Context, objstore.Ino, uint64, func(context.Context) error) error
	}(Excluder(nil))
	_ EncryptionReporter = interface {
		Encrypted(context.Context, objstore.VolumeID) (bool, error)
	}(EncryptionReporter(nil))
)
