package export

import (
	"context"

	"pillarbox/cachefs"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/lostgroup"
	"pillarbox/objstore/quota"
)

// IsLostAccount reports whether 'pg give-up' has left a directory in the place of an account.
func IsLostAccount(dir string) bool {
	a, err := onmount.Lstat(dir + "/.")
	return err == nil && lostgroup.Closed(a)
}

// copyQuota gives an account on a mount the quota of top.
func copyQuota(ctx context.Context, from *cachefs.FS, top objstore.Ino, dir string) error {
	limit, err := direct.Source{FS: from}.Quota(ctx, top)
	if err != nil || limit == (quota.Amount{}) {
		return err
	}
	files, err := adminapi.GroupByMount([]string{dir})
	if err != nil {
		return err
	}
	change := adminapi.QuotaChange{Dir: quota.Dir{Ino: files[0].Inos[0], Path: dir}, Bytes: &limit.Bytes, Files: &limit.Files}
	_, err = adminapi.SetQuota.Call(ctx, files[0].Mount, change)
	return err
}
