package cachefs

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"strconv"

	"pillarbox/objstore"
)

// outdateObjectRecord precedes a change of a file's contents. The S3 gateway trusts its record while
// the size and the mtime agree, and a program can restore both. The record therefore gets a size
// that no file has. A record of other contents stays, because tar sets it before it writes them.
func outdateObjectRecord(ctx context.Context, fs *FS, ino objstore.Ino) error {
	if value, err := outdatedRecord(ctx, fs, ino); value == nil { // most files need no lock
		return err
	}
	dir, n := objstore.S3RecordLock(ino)
	return fs.Exclusive(ctx, dir, n, func(ctx context.Context) error {
		value, err := outdatedRecord(ctx, fs, ino)
		if value != nil {
			_, err = fs.apply(ctx, objstore.SetXattr{Ino: ino, Name: objstore.S3ObjectAttr, Value: value}, fs.promise())
		}
		return err
	})
}

// outdatedRecord returns the replacement of a file's record, or nil if it needs none.
func outdatedRecord(ctx context.Context, fs *FS, ino objstore.Ino) ([]byte, error) {
	value, err := fs.store.GetXattr(ctx, ino, objstore.S3ObjectAttr)
	if errors.Is(err, objstore.NoAttr) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	a, err := fs.store.GetAttr(ctx, ino)
	var record map[string]json.RawMessage
	if err != nil || json.Unmarshal(value, &record) != nil {
		return nil, err
	}
	if string(record["size"]) != strconv.FormatUint(a.Size, 10) || string(record["mtime"]) != strconv.FormatInt(a.Mtime, 10) {
		return nil, nil
	}
	delete(record, "etag")
	record["size"] = strconv.AppendInt(nil, math.MaxInt64, 10)
	return json.Marshal(record)
}
