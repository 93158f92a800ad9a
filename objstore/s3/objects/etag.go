package objects

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"strings"

	"pillarbox/objstore"
)

// maxHashed is the size of the largest file from a mount whose ETag is its MD5.
const maxHashed = 256 << 20

// derivedETag changes whenever the MD5 of a file would be computed again. It has the form of a
// multipart upload's ETag, so that clients do not take it for an MD5.
func (v *Version) derivedETag() string {
	return fmt.Sprintf("%x-1", md5.Sum(fmt.Appendln(nil, uint64(v.Attr.Ino), v.Attr.Size, v.Attr.Mtime, v.Attr.Ctime)))
}

// KnownETag is Bucket.ETag without reading the file.
func (v *Version) KnownETag() string {
	switch {
	case v.ETag != "":
		return v.ETag
	case v.Attr.Size == 0:
		return EmptyMD5
	}
	return v.derivedETag()
}

// matches reports whether the value of a condition names the version. A client may have its ETag from an earlier listing.
func (v *Version) matches(list, etag string) bool {
	for e := range strings.SplitSeq(list, ",") {
		if e = strings.Trim(strings.TrimPrefix(strings.TrimSpace(e), "W/"), `"`); e == "*" || e == etag || e == v.derivedETag() {
			return true
		}
	}
	return false
}

// ETag is the object's ETag; one that is not known is made from its bytes and kept.
func (b *Bucket) ETag(ctx context.Context, v *Version) (string, error) {
	if v.ETag == "" && v.Attr.Size > maxHashed {
		v.ETag = v.derivedETag()
	}
	if v.ETag != "" || v.Attr.Size == 0 {
		return v.KnownETag(), nil
	}
	sum, err := b.md5(ctx, v.Attr.Ino)
	if IsGone(err) {
		return "", err
	}
	if err != nil {
		return "", fmt.Errorf("MD5 of %s/%s: %w", b.Name, v.Key, err)
	}
	v.ETag = sum
	err = b.rewriteObject(ctx, v, func(now *Version) error {
		now.ETag, now.Hashed = sum, v.Attr.Ctime
		return nil
	})
	// Where it cannot be kept, it is made again.
	if err != nil && !IsGone(err) && !errors.Is(err, objstore.NoSpace) {
		return "", err
	}
	return sum, nil
}
