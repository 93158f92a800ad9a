package objstore

import (
	"crypto/sha256"
	"errors"
)

// PutFile and RemoveFile store and remove a file in one request. The client reads nothing
// first. It states what it assumes, and the leader checks that in the same atomic change.
// A failed assumption is the error Exist or NotFound, and changes nothing. The client then takes
// the ordinary steps, which find the cause. A leader of 0.7 refuses both changes with Unsupported.

// FileChange is a PutFile or a RemoveFile.
type FileChange interface {
	Change
	// Effect returns the Link or Remove to which the change has amounted.
	Effect(Result) Change
}

// NeedsSteps reports whether the failure of a FileChange leaves the decision to the ordinary steps.
func NeedsSteps(err error) bool {
	if errors.Is(err, Unavailable) { // the change may have been made
		return false
	}
	return Gone(err) || errors.Is(err, Exist) || errors.Is(err, NotDir) || errors.Is(err, Unsupported)
}

// FilePath is a name in an account or a bucket, with the client's assumptions about it.
type FilePath struct {
	Top   Ino
	Names []string // existing directories below Top, and then the file

	// The zero value of each of these assumes nothing.
	Dir     Ino          // the directory of the file
	Bucket  BucketDigest // of Top's S3BucketAttr
	Absent  []string     // this path below Top does not exist
	Without [][]string   // no directory on the way, including Top, has all names of one of these sets

	Existing Existing
}

// Limits of a FilePath.
const (
	MaxPathNames   = 512 // in Names, in Absent and in each set
	MaxPathWithout = 16  // sets
)

// Name is the file's own.
func (p FilePath) Name() string { return p.Names[len(p.Names)-1] }

// BucketDigest identifies one value of S3BucketAttr.
type BucketDigest [sha256.Size]byte

// DigestOfBucket takes nil for a directory without the attribute.
func DigestOfBucket(record []byte) BucketDigest { return sha256.Sum256(record) }

// Existing says which file may lose its name. A file under an S3 object lock never does, and
// neither does one with a second name.
type Existing uint8

const (
	NoFile    Existing = iota // the name must be free
	OwnUpload                 // an unmodified upload to the bucket Top, which cannot be mail
	AnyFile                   // any regular file
)

// PutFile creates a complete file under a name. Exist, NotFound, Invalid, TooBig.
type PutFile struct {
	Path FilePath
	// Ino is 0, or a file without a name that takes the place of a new inode. An encrypted
	// body needs one, because it is bound to its inode number.
	Ino Ino
	// Filled is the size of Ino. If it is not 0, the file keeps its contents, and Body must be empty.
	Filled uint64

	Mode     uint32 // permission bits
	SetOwner bool   // otherwise the file gets the owner and group of its directory
	Uid, Gid uint32
	Mtime    int64

	Body   []Extent // none, or one Inline or Resident extent at offset 0, as in a Write
	Record []byte   // the value of S3ObjectAttr; empty for none
}

// RemoveFile removes the name of a file. Exist, NotFound, Invalid.
type RemoveFile struct{ Path FilePath }

func (c PutFile) Volume() VolumeID    { return c.Path.Top.Volume() }
func (c RemoveFile) Volume() VolumeID { return c.Path.Top.Volume() }

// Effect implements FileChange. A replaced file has lost its only name.
func (c PutFile) Effect(r Result) Change {
	return Link{Ino: r.Attr.Ino, Parent: r.Dir, Name: c.Path.Name(), Over: r.Orphan}
}

// Effect implements FileChange.
func (c RemoveFile) Effect(r Result) Change {
	return Remove{Parent: r.Dir, Name: c.Path.Name(), Only: r.Attr.Ino}
}

// Write returns the change that gives the file its contents.
func (c PutFile) Write() Write {
	w := Write{Ino: c.Ino, Extents: c.Body, Mtime: c.Mtime}
	for _, e := range c.Body {
		w.Size = e.End()
	}
	return w
}
