package restore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/offsite"
	"pillarbox/objstore"
)

// AccountsBelow returns the paths in the store that the accounts below Options.Account had, without the erased ones.
// Unless live is "", it fails if that directory exists, and is not the one that had those accounts.
func AccountsBelow(ctx context.Context, opt Options, live string) (accounts []string, err error) {
	defer func() { err = explainFailure(err) }()
	r, domain := &driver{opt: opt}, filepath.Clean("/"+opt.Account)
	s, location, _, err := r.open(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.loadErasures(ctx, s, location); err != nil {
		return nil, err
	}
	if err := r.leaveOutErased(ctx, s); err != nil {
		return nil, err
	}
	root, err := r.readRoot(ctx, s)
	if err != nil {
		return nil, err
	}
	_, missing := os.Lstat(live)
	sameOwner := missing != nil
	err = offsite.Walk(ctx, root, objstore.RootVolume, "/", func(_, ino objstore.Ino, path string) {
		if path == domain && !sameOwner {
			now, err := onmount.Lstat(live)
			sameOwner = err == nil && now.Ino == ino && isSameDir(root, ino, live)
		}
		if ino.IsVolumeRoot() && mountpoint.Within(path, domain) {
			accounts = append(accounts, path)
		}
	})
	switch {
	case err != nil:
		return nil, err
	case len(accounts) == 0:
		return nil, r.explainErased(s, fmt.Errorf("%q %w, or had no accounts; choose another time with --at", domain, errNoSuchPath))
	case !sameOwner && domain != "/":
		return nil, fmt.Errorf("%q: %w", live, mailmerge.ErrOtherOwner)
	}
	slices.Sort(accounts)
	return accounts, nil
}
