package objects

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"pillarbox/objstore"
)

const (
	Governance = "GOVERNANCE"
	Compliance = "COMPLIANCE"
)

// LockConfig is a bucket's object lock, and what new objects get by default.
type LockConfig struct {
	Mode        string `json:"mode,omitempty"`
	Days, Years int    `json:",omitempty"`
}

// The extended attributes that hold what S3 knows.
const (
	ObjectAttr   = objstore.S3ObjectAttr
	BucketAttr   = objstore.S3BucketAttr
	UploadAttr   = objstore.S3UploadAttr
	implicitAttr = objstore.S3ImplicitAttr
)

// Object is what is kept of an object besides its bytes. All of it may be
// missing: then the file came by another way than S3.
type Object struct {
	ETag     string            `json:"etag,omitempty"`
	Size     uint64            `json:"size"` // with Mtime: which contents ETag, Sums and Parts are about
	Mtime    int64             `json:"mtime"`
	Hashed   int64             `json:"hashed,omitempty"`   // the ctime for which the gateway has computed the ETag of a file from a mount
	Uploaded int64             `json:"uploaded,omitempty"` // if the upload has chosen Mtime
	Headers  map[string]string `json:"headers,omitempty"`
	User     map[string][]byte `json:"user,omitempty"` // x-amz-meta-*, which need not be UTF-8
	Tags     []Tag             `json:"tags,omitempty"`
	Owner    string            `json:"owner,omitempty"`
	Grants   []Grant           `json:"grants,omitempty"`
	Version  string            `json:"version,omitempty"` // see versions.go; empty: null
	Marker   bool              `json:"marker,omitempty"`  // a delete marker
	Sum      *Checksum         `json:"sum,omitempty"`
	Parts    []Part            `json:"parts,omitempty"`
	Upload   string            `json:"upload,omitempty"` // the multipart upload that made it
	Mode     string            `json:"mode,omitempty"`   // of object lock: GOVERNANCE or COMPLIANCE
	Until    time.Time         `json:"until,omitzero"`
	Hold     bool              `json:"hold,omitempty"`
	Redirect string            `json:"redirect,omitempty"`
	Manifest string            `json:"manifest,omitempty"` // X-Object-Manifest of a Swift dynamic large object

	Bucket  objstore.Ino `json:"bucket,omitempty"`  // directory of the bucket that received the upload
	Foreign bool         `json:"foreign,omitempty"` // written through a mount or under a grant, so possibly mail

	OwnerSerial  userSerial `json:"owner_serial,omitempty"` // unless Owner owns the bucket
	Author       string     `json:"author,omitempty"`       // of a large object's manifest
	AuthorSerial userSerial `json:"author_serial,omitempty"`
	ManifestMD5  string     `json:"manifest_md5,omitempty"` // of a static one, as Swift returns it
}

type Tag struct {
	Key   string `xml:"Key" json:"k"`
	Value string `xml:"Value" json:"v"`
}

// Part is one of a multipart object's.
type Part struct {
	Number int    `json:"n"`
	Size   uint64 `json:"s"`
	Sum    string `json:"c,omitempty"`
}

// BucketRecord is what is kept of a bucket.
type BucketRecord struct {
	Owner      string       `json:"owner"`
	Created    time.Time    `json:"created"`
	Location   string       `json:"location,omitempty"`
	Grants     []Grant      `json:"grants,omitempty"`
	Versioning string       `json:"versioning,omitempty"` // Enabled or Suspended
	Lock       *LockConfig  `json:"lock,omitempty"`
	Policy     []byte       `json:"policy,omitempty"` // JSON as it was put, after a check
	Tags       []Tag        `json:"tags,omitempty"`
	CORS       []byte       `json:"cors,omitempty"` // XML as it was put, after a check
	Lifecycle  []byte       `json:"lifecycle,omitempty"`
	Block      *PublicBlock `json:"block,omitempty"`
	Ownership  string       `json:"ownership,omitempty"`
	Bound      *Binding     `json:"bound,omitempty"`
	Principals userSet      `json:"principals,omitempty"` // those of Policy that existed when it was set
	Readers    ContainerACL `json:"readers,omitzero"`
	Writers    ContainerACL `json:"writers,omitzero"`
}

// Bucket is one that a request is about.
type Bucket struct {
	NS   Namespace
	Name string
	Dir  objstore.Ino
	Own  bool // a volume of its own
	Rec  BucketRecord

	stored []byte     // Rec as Save expects to find it
	mboxes *mboxCache // the gateway's

	domain  bool // a mail domain: all of it counts as mail
	markers markerCache

	// Set by Caller.Open.
	Right    string // the caller's grant
	showMail bool
	namesake bool // the caller has the owner's name, but is a later user
}

func (b *Bucket) Versioned() bool { return b.Rec.Versioning != "" }

// LoadBucket finds a bucket. A directory that was not made by S3 is one, too,
// with nobody for its owner.
func (g *Store) LoadBucket(ctx context.Context, name string) (*Bucket, error) {
	if strings.HasPrefix(name, ".") || objstore.CheckName(name) != nil {
		return nil, Fail("NoSuchBucket")
	}
	a, err := g.NS.Lookup(ctx, TopDir, name)
	if IsGone(err) || err == nil && !a.IsDir() {
		return nil, Fail("NoSuchBucket")
	}
	if err != nil {
		return nil, fmt.Errorf("look for bucket %s: %w", name, err)
	}
	b := &Bucket{NS: g.NS, Name: name, Dir: a.Ino, Own: a.Ino.IsVolumeRoot(), mboxes: &g.mboxes}
	b.Rec.Created = time.Unix(0, a.Mtime).UTC() // unless S3 made it
	if b.stored, err = readRecord(ctx, g.NS, a.Ino, BucketAttr, &b.Rec); err != nil {
		return nil, err
	}
	if err := g.checkRecord(ctx, b); err != nil {
		return nil, err
	}
	return b, nil
}

const TopDir = objstore.Ino(1)

// errOvertaken is the response of Amazon S3 to simultaneous changes of a bucket.
var errOvertaken = Fail("OperationAborted")

// Save keeps the bucket's record. It fails rather than undo a change that followed LoadBucket.
func (b *Bucket) Save(ctx context.Context) error {
	wanted, err := json.Marshal(&b.Rec)
	if err != nil {
		return fmt.Errorf("encode %s: %w", BucketAttr, err)
	}
	return b.withRecordOf(ctx, b.Dir, func(ctx context.Context) error {
		current, err := readRecord(ctx, b.NS, b.Dir, BucketAttr, new(BucketRecord))
		if err != nil {
			return err
		} else if !bytes.Equal(current, b.stored) && !bytes.Equal(current, wanted) {
			return errOvertaken
		}
		if err = commitRecord(ctx, b.NS, b.Dir, BucketAttr, &b.Rec); err == nil {
			b.stored = wanted
		}
		return err
	})
}

// withRecordOf runs fn while no other gateway or mount rewrites an inode's record.
func (b *Bucket) withRecordOf(ctx context.Context, ino objstore.Ino, fn func(context.Context) error) error {
	dir, n := objstore.S3RecordLock(ino)
	return b.NS.Exclusive(ctx, dir, n, fn)
}

// commitRecord writes a record and waits for stable storage, so that a crash
// cannot bring back access that was revoked or lift a legal hold.
func commitRecord[R BucketRecord | Object | SwiftMetadata](ctx context.Context, ns Namespace, ino objstore.Ino, name string, record *R) error {
	if err := WriteRecord(ctx, ns, ino, name, record); err != nil {
		return err
	}
	return ns.Sync(ctx, ino)
}

// ReadRecord decodes an attribute; ok is false if there is none.
func ReadRecord(ctx context.Context, ns Tree, ino objstore.Ino, name string, v any) (ok bool, err error) {
	data, err := readRecord(ctx, ns, ino, name, v)
	return data != nil, err
}

// readRecord also returns the attribute's value, or nil if there is none.
func readRecord(ctx context.Context, ns Tree, ino objstore.Ino, name string, v any) ([]byte, error) {
	data, err := ns.GetXattr(ctx, ino, name)
	if errors.Is(err, objstore.NoAttr) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s of inode %v: %w", name, ino, err)
	}
	if err := json.Unmarshal(data, v); err != nil {
		return nil, fmt.Errorf("read %s of inode %v: %w: %w", name, ino, objstore.Corrupt, err)
	}
	return data, nil
}

func WriteRecord(ctx context.Context, ns Namespace, ino objstore.Ino, name string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	if len(data) > objstore.MaxXattr {
		return FailWith("MetadataTooLarge", fmt.Sprintf("The metadata and configuration need %d bytes together; the limit is %d.", len(data), objstore.MaxXattr))
	}
	if err := ns.SetXattr(ctx, objstore.SetXattr{Ino: ino, Name: name, Value: data}); err != nil {
		return fmt.Errorf("write %s of inode %v: %w", name, ino, err)
	}
	return nil
}

// maxRecord is what an extended attribute holds.
const maxRecord = objstore.MaxXattr - 1024

// fit drops the checksums of parts, then the parts, if the record is too large
// with them.
func (o *Object) fit() {
	for range 2 {
		if data, err := json.Marshal(o); err != nil || len(data) <= maxRecord {
			return
		}
		if len(o.Parts) > 0 && o.Parts[0].Sum != "" {
			for i := range o.Parts {
				o.Parts[i].Sum = ""
			}
			continue
		}
		o.Parts = nil
	}
}

// Version is an object as it is: its file and what is kept of it.
type Version struct {
	Key string
	place
	Object
	Latest bool
}

// load reads what is kept of a file. Where the file was changed since, by
// another way than S3, what was known of its contents is forgotten. It returns
// ErrMail for mail that the caller may not see.
func (b *Bucket) load(ctx context.Context, key string, p place) (*Version, error) {
	v := &Version{Key: key, place: p, Latest: true}
	if p.Attr.HasXattr {
		if _, err := ReadRecord(ctx, b.NS, p.Attr.Ino, ObjectAttr, &v.Object); err != nil {
			return nil, err
		}
	}
	return b.finishLoad(ctx, v)
}

// reconcile fits a record that was just read to its file and its bucket.
func (b *Bucket) reconcile(v *Version) {
	if v.Attr.IsDir() {
		v.Attr.Size, v.Attr.Mtime = 0, v.Mtime
	} else if v.Size != v.Attr.Size || v.Mtime != v.Attr.Mtime {
		v.ETag, v.Sum, v.Parts, v.Uploaded = "", nil, nil, 0
		v.Foreign = true
	} else if v.Hashed != 0 && v.Hashed != v.Attr.Ctime { // cp -p can keep the size and the mtime
		v.ETag = ""
	}
	if v.Owner == "" {
		v.Owner = b.Rec.Owner
	}
}

// finishLoad is the part of load that follows reading the record.
func (b *Bucket) finishLoad(ctx context.Context, v *Version) (*Version, error) {
	b.reconcile(v)
	if !b.showMail {
		if mail, err := b.isMail(ctx, v); err != nil {
			return nil, err
		} else if mail {
			return nil, ErrMail
		}
	}
	return v, nil
}

// ID is the version's id as S3 tells it.
func (v *Version) ID() string { return publicVersion(v.Version) }

// Modified is the time of the upload, which lifecycle rules and conditions depend on, or of a later write through a mount.
func (v *Version) Modified() time.Time { return time.Unix(0, cmp.Or(v.Uploaded, v.Attr.Mtime)).UTC() }

// HTTPTime is when it was modified, as HTTP has it.
func (v *Version) HTTPTime() string { return v.Modified().Format(http.TimeFormat) }

// footprint estimates the memory of a decoded record.
func (o *Object) footprint() int {
	n := 768 + len(o.Redirect) + len(o.Manifest) + 96*(len(o.Parts)+len(o.Grants)) + 512*len(o.Tags)
	for _, value := range o.Headers {
		n += 64 + len(value)
	}
	for name, value := range o.User {
		n += 64 + len(name) + len(value)
	}
	return n
}
