package mon

import (
	"context"
	"fmt"
	"slices"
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
}

// cmdS3Grant: s3 grant BUCKET USER read|write|none
func (m *Monitor) cmdS3Grant(ctx context.Context, args []string, _ map[string]string) (any, error) {
	if err := objstore.CheckName(args[0]); err != nil {
		return nil, fmt.Errorf("bucket %q: %w", args[0], err)
	}
	if !slices.Contains([]string{"read", "write", "none"}, args[2]) {
		return nil, fmt.Errorf("%q: must be read, write or none: %w", args[2], objstore.Invalid)
	}
	return Changed{}, m.changeS3User(ctx, args[1], func(u *S3User) error {
		if u.Grants == nil {
			u.Grants = map[string]string{}
		}
		if u.Grants[args[0]] = args[2]; args[2] == "none" {
			delete(u.Grants, args[0])
		}
		return nil
	})
}
