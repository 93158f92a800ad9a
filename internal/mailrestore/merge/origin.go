package merge

import (
	"context"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore/quota"
)

// Origin answers the questions that depend on where a tree comes from, and learns which files have arrived.
type Origin interface {
	// Present has unix.EEXIST for each file that the account has already, and an error for each that it cannot identify.
	Present(ctx context.Context, p *Plan, files []*File) (map[*File]error, error)
	// WasSubscribed reports whether a returning folder belongs into the subscriptions in a file.
	WasSubscribed(ctx context.Context, p *Plan, d *Dir, name mailmerge.FolderName, file string) (bool, error)
	// Quota returns the earlier limit of the account.
	Quota(ctx context.Context) (quota.Amount, error)

	// Commit follows a batch, once all that has returned is durable. It names the files and directories that are new since the last call.
	Commit(ctx context.Context, files []*File, dirs []*Dir) error
}
