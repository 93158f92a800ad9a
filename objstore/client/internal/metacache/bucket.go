package metacache

import (
	"bytes"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// bucketRecord is the S3 record of a volume's top directory, which a gateway needs for each
// request. It has its own generation, because that of a busy bucket advances during every read.
type bucketRecord struct {
	value []byte // nil if unknown
	gen   uint64
}

func (b *bucketRecord) invalidate() { *b = bucketRecord{gen: b.gen + 1} }

func isBucketRecord(ino objstore.Ino, name string) bool {
	return ino.IsVolumeRoot() && name == objstore.S3BucketAttr
}

// BucketRecord returns an extended attribute if it is a bucket's record and is cached, or else nil.
func (c *Cache) BucketRecord(ino objstore.Ino, name string) []byte {
	if !isBucketRecord(ino, name) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.leased(ino.Volume()); vc != nil {
		return vc.bucket.value
	}
	return nil
}

// StoreXattr offers the response to a request for an extended attribute. The cache keeps only a bucket's record.
func (c *Cache) StoreXattr(t Ticket, stream *lease.Stream, ino objstore.Ino, name string, value []byte) {
	if !isBucketRecord(ino, name) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := t.vc
	if vc == nil || vc != c.volumes[t.vol] {
		return
	}
	if vc.bucket.value != nil {
		if !bytes.Equal(vc.bucket.value, value) { // a change is in progress, and either may be the newer one
			vc.bucket.invalidate()
		}
		return
	}
	sameStream := stream != nil && (vc.stream == nil || vc.stream == stream)
	if sameStream && t.bucketGen == vc.bucket.gen {
		vc.stream, vc.bucket.value = stream, bytes.Clone(value)
		c.grow(vc, len(value))
	}
}
