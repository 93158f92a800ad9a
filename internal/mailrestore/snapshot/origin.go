package snapshot

import (
	"context"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore/quota"
)

// origin implements Origin. Compare has left out the files that are present, and a snapshot keeps its files.
type origin struct {
	*Snapshot
	subscriptions map[string]mailmerge.Subscriptions // by the path of their file
}

func (origin) Present(context.Context, *merge.Plan, []*merge.File) (map[*merge.File]error, error) {
	return nil, nil
}
func (origin) Commit(context.Context, []*merge.File, []*merge.Dir) error { return nil }

func (o origin) WasSubscribed(ctx context.Context, p *merge.Plan, _ *merge.Dir, name mailmerge.FolderName, path string) (_ bool, err error) {
	if o.subscriptions[path] == nil {
		o.subscriptions[path], err = p.EarlierSubscriptions(ctx, path)
	}
	return o.subscriptions[path].Has(name), err
}

func (o origin) Quota(ctx context.Context) (quota.Amount, error) { return o.Source.Quota(ctx, o.Top) }
