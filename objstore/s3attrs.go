package objstore

import "math"

// The extended attributes in which the S3 and Swift gateway keeps its records.
const (
	S3ObjectAttr      = "trusted.pillarbox.s3"             // of an object, JSON
	S3BucketAttr      = "trusted.pillarbox.s3.bucket"      // of a top-level directory: a bucket, JSON
	S3UploadAttr      = "trusted.pillarbox.s3.upload"      // of the directory of a multipart upload, JSON
	S3ImplicitAttr    = "trusted.pillarbox.s3.implicit"    // of a directory that exists only for the objects below it
	SwiftAttr         = "trusted.pillarbox.swift"          // of a container or an account, JSON
	SwiftManifestAttr = "trusted.pillarbox.swift.manifest" // of a large object
)

// S3RecordLock returns the byte of a directory that a client locks while it reads and rewrites an inode's record.
func S3RecordLock(ino Ino) (dir Ino, n uint64) {
	return VolumeRoot(ino.Volume()), uint64(ino) & math.MaxInt64
}

// IsGatewayAttr reports whether an extended attribute is a record of the gateway.
func IsGatewayAttr(name string) bool {
	switch name {
	case S3ObjectAttr, S3BucketAttr, S3UploadAttr, S3ImplicitAttr, SwiftAttr, SwiftManifestAttr:
		return true
	}
	return false
}
