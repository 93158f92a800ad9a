package s3users

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/core/moncmd"
	"pillarbox/mon/internal/status"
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

// Grant executes the command of that name.
func (m *Service) Grant(ctx context.Context, req moncmd.Grant) (status.Changed, error) {
	name, right := req.Bucket, req.Right
	if err := objstore.CheckName(name); err != nil {
		return status.Changed{}, fmt.Errorf("bucket %q: %w", name, err)
	}
	if !slices.Contains([]moncmd.Right{moncmd.RightRead, moncmd.RightWrite, moncmd.RightNone}, right) {
		return status.Changed{}, fmt.Errorf("%q: must be read, write or none: %w", right, objstore.Invalid)
	}
	return status.Changed{}, m.ChangeS3User(ctx, req.User, func(u *S3User) error {
		delete(u.GrantDirs, name)
		if right == moncmd.RightNone {
			delete(u.Grants, name)
			return nil
		}
		if u.Grants == nil {
			u.Grants = map[string]string{}
		}
		u.Grants[name] = string(right)
		if req.Dir != nil {
			u.bind(name, *req.Dir)
		}
		return nil
	})
}

// Bind executes the command of that name.
func (m *Service) Bind(ctx context.Context, req moncmd.Binding) (status.Changed, error) {
	return status.Changed{}, m.ChangeS3User(ctx, req.User, func(u *S3User) error { u.bind(req.Bucket, req.Dir); return nil })
}

// bind sets the directory of an existing grant that has none.
func (u *S3User) bind(name string, dir objstore.Ino) {
	if _, bound := u.GrantDirs[name]; bound || u.Grants[name] == "" {
		return
	}
	if u.GrantDirs == nil {
		u.GrantDirs = map[string]objstore.Ino{}
	}
	u.GrantDirs[name] = dir
}
