package monapi

import (
	"encoding/json"

	"pillarbox/objstore"
)

// Commands for S3 users.
var (
	S3UserList      = declare[S3Query, []S3User](Spec{Name: "s3 user ls", Access: AdminQuery})
	S3Keys          = declare[S3Query, []S3User](Spec{Name: "s3 keys", Access: AnyClient})
	S3Version       = declareBare[string](Spec{Name: "s3 keys", Access: AnyClient, selector: "version"})
	S3UserCreate    = declare[NewS3User, S3Key](Spec{Name: "s3 user create"})
	S3UserRemove    = declare[ID, Changed](Spec{Name: "s3 user rm"})
	S3UserSuspend   = declare[ID, Changed](Spec{Name: "s3 user suspend"})
	S3UserEnable    = declare[ID, Changed](Spec{Name: "s3 user enable"})
	S3KeyCreate     = declare[NewS3Key, S3Key](Spec{Name: "s3 key create"})
	S3KeyRemove     = declare[ID, Changed](Spec{Name: "s3 key rm"})
	S3QuotaSet      = declare[S3Quota, Changed](Spec{Name: "s3 quota set"})
	S3Grant         = declare[Grant, Changed](Spec{Name: "s3 grant"})
	S3Bind          = declare[Binding, Changed](Spec{Name: "s3 bind", Access: AnyClient}) // it can only narrow a grant
	S3TempURLSecret = declare[ID, Changed](Spec{Name: "s3 tempurl-secret", Access: AnyClient})
)

// TempURLSecretPrefix and a user's ID name the secret that encrypts the user's TempURL keys. It is
// stored among the access keys, so backups and older monitors keep it. No access key has a colon.
const TempURLSecretPrefix = "tempurl:"

// S3Survey lists a page of buckets. The monitors do not know this command: it reads the file
// tree, so gateway.Commands serves it.
var S3Survey = declare[Survey, json.RawMessage](Spec{Name: "s3 survey", Access: AdminQuery})

// Survey requests the buckets that follow a position.
type Survey struct{ After uint64 }

func (r *Survey) params() []param {
	return []param{arg(&r.After, unsigned[uint64](64, "survey position %q"))}
}

// S3Query selects S3 users. The zero value selects all.
type S3Query struct {
	By    string  // a mon.S3Index
	Name  string  // selects the user that has this name in the index
	After *string // instead of Name: selects one page of the users with a greater ID
}

func (r *S3Query) params() []param {
	return []param{option("by", &r.By, text), option("name", &r.Name, text), exactOption("after", &r.After, text)}
}

// NewS3Key requests an access key. The monitor generates the parts that are empty.
type NewS3Key struct {
	User           string
	Access, Secret string
}

func (r *NewS3Key) params() []param {
	return []param{arg(&r.User, text), option("access-key", &r.Access, text), option("secret-key", &r.Secret, text)}
}

// NewS3User requests a user and its first key.
type NewS3User struct {
	NewS3Key
	DisplayName string
	Email       string
	UID, GID    *uint32 // of the files in the user's buckets; nil means 0
}

func (r *NewS3User) params() []param {
	return append(r.NewS3Key.params(),
		option("display-name", &r.DisplayName, text), option("email", &r.Email, text),
		option("uid", &r.UID, ownerID("uid")), option("gid", &r.GID, ownerID("gid")))
}

func ownerID(name string) codec[*uint32] {
	return pointer(unsigned[uint32](32, name+" %q: must be a number"))
}

// SetOwner parses UID and GID. Empty text leaves a field unchanged.
func (r *NewS3User) SetOwner(uid, gid string) (err error) {
	if uid != "" {
		r.UID, err = ownerID("uid").parse(uid)
	}
	if gid != "" && err == nil {
		r.GID, err = ownerID("gid").parse(gid)
	}
	return err
}

// S3Quota limits the total size of a user's buckets.
type S3Quota struct {
	User  string
	Bytes uint64 // 0 means unlimited
}

func (r *S3Quota) params() []param {
	return []param{arg(&r.User, text), arg(&r.Bytes, unsigned[uint64](64, "quota %q: must be a number of bytes, 0 for no limit"))}
}

// Right is the access that a grant gives.
type Right string

// The rights.
const (
	RightRead  Right = "read"
	RightWrite Right = "write"
	RightNone  Right = "none" // removes the grant
)

// GrantDirOption is the option that carries Grant.Dir.
const GrantDirOption = "dir"

// Grant sets a user's access to a top-level directory.
type Grant struct {
	Bucket string
	User   string
	Right  Right
	Dir    *objstore.Ino // nil from older programs; a gateway binds their grants later
}

func (r *Grant) params() []param {
	return []param{arg(&r.Bucket, text), arg(&r.User, text), arg(&r.Right, textOf[Right]()), exactOption(GrantDirOption, &r.Dir, grantInode)}
}

// Binding ties an existing grant to its directory.
type Binding struct {
	User   string
	Bucket string
	Dir    objstore.Ino // 0 if the directory no longer exists
}

func (r *Binding) params() []param {
	return []param{arg(&r.User, text), arg(&r.Bucket, text), arg(&r.Dir, grantInode)}
}
