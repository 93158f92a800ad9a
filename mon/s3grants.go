package mon

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"pillarbox/objstore"
)

// S3User is somebody who may use the S3 gateways. Keys are the secrets of the
// access keys: in clear only as Monitor.S3Keys gives them out.
type S3User struct {
	ID        string            `json:"id"`
	Name      string            `json:"display_name"`
	Email     string            `json:"email,omitempty"`
	Uid       uint32            `json:"uid"` // whom the buckets' files belong to
	Gid       uint32            `json:"gid"`
	Created   time.Time         `json:"created"`
	Suspended bool              `json:"suspended,omitempty"`
	Quota     uint64            `json:"quota_bytes,omitempty"` // of all the user's buckets; 0: no limit
	Grants    map[string]string `json:"grants,omitempty"`      // bucket -> "read" or "write"
	Keys      map[string]string `json:"keys,omitempty"`

	// GrantDirs binds the names in Grants to inodes; 0 if the directory was gone.
	GrantDirs map[string]objstore.Ino `json:"grant_dirs,omitempty"`
}

// S3GrantDirOption is the option of "s3 grant" that holds the directory's inode number.
const S3GrantDirOption = "dir"

// cmdS3Grant: s3 grant BUCKET USER read|write|none. Older programs do not send
// S3GrantDirOption; a gateway binds their grants later.
func (m *Monitor) cmdS3Grant(ctx context.Context, args []string, options map[string]string) (any, error) {
	name, right := args[0], args[2]
	if err := objstore.CheckName(name); err != nil {
		return nil, fmt.Errorf("bucket %q: %w", name, err)
	}
	if !slices.Contains([]string{"read", "write", "none"}, right) {
		return nil, fmt.Errorf("%q: must be read, write or none: %w", right, objstore.Invalid)
	}
	return Changed{}, m.changeS3User(ctx, args[1], func(u *S3User) error {
		delete(u.GrantDirs, name)
		if right == "none" {
			delete(u.Grants, name)
			return nil
		}
		if u.Grants == nil {
			u.Grants = map[string]string{}
		}
		u.Grants[name] = right
		if dir, ok := options[S3GrantDirOption]; ok {
			return u.bind(name, dir)
		}
		return nil
	})
}

var s3BindWords = []string{"s3", "bind"}

// S3BindCommand is the command with which a gateway binds a grant to its directory.
func S3BindCommand(user, name string, dir objstore.Ino) []string {
	return slices.Concat(s3BindWords, []string{user, name, strconv.FormatUint(uint64(dir), 10)})
}

// IsS3BindCommand reports whether words is an S3BindCommand. Clients may send it,
// because it can only narrow a grant.
func IsS3BindCommand(words []string) bool {
	return len(words) > len(s3BindWords) && slices.Equal(words[:len(s3BindWords)], s3BindWords)
}

// cmdS3Bind: s3 bind USER BUCKET INODE
func (m *Monitor) cmdS3Bind(ctx context.Context, args []string, _ map[string]string) (any, error) {
	return Changed{}, m.changeS3User(ctx, args[0], func(u *S3User) error { return u.bind(args[1], args[2]) })
}

// bind sets the directory of an existing grant that has none.
func (u *S3User) bind(name, inode string) error {
	dir, err := strconv.ParseUint(inode, 10, 64)
	if err != nil {
		return fmt.Errorf("inode number %q: %w", inode, objstore.Invalid)
	}
	if _, bound := u.GrantDirs[name]; bound || u.Grants[name] == "" {
		return nil
	}
	if u.GrantDirs == nil {
		u.GrantDirs = map[string]objstore.Ino{}
	}
	u.GrantDirs[name] = objstore.Ino(dir)
	return nil
}
