package quota

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
)

// Store is the client that reports are read from.
type Store interface {
	objstore.Store
	Usage(ctx context.Context, accounts []objstore.VolumeID) (map[objstore.VolumeID]Usage, error)
}

// Dir is an account or a directory above accounts.
type Dir struct {
	Ino  objstore.Ino `json:"inode"`
	Path string       `json:"path"` // only for display
}

// IsAccount reports whether d is the top directory of an account.
func (d Dir) IsAccount() bool {
	return d.Ino.IsVolumeRoot() && d.Ino.Volume() != objstore.RootVolume
}

// Entry is one line of a report.
type Entry struct {
	Dir
	Usage
	Encrypted *bool `json:"encrypted,omitempty"` // set only by Largest
	// Converting means that the account has a key, but is not Encrypted yet.
	Converting bool `json:"converting,omitempty"`
}

// Report lists the largest accounts.
type Report struct {
	Accounts []Entry `json:"accounts"`
	Count    int     `json:"total_accounts"` // including those that are not listed
	Total    Amount  `json:"total_used"`

	TotalUncounted Uncounted `json:"total_uncounted,omitzero"`
	MostTrash      Entry     `json:"most_trash,omitzero"` // the account with the largest trash, listed or not
}

// Largest lists the n largest accounts at or below top. If n is 0, it lists all.
// If some accounts are unavailable, it reports the others and returns an error too.
func Largest(ctx context.Context, s Store, top Dir, n int) (Report, error) {
	accounts, _, incomplete := survey(ctx, s, top)
	if accounts == nil {
		return Report{}, incomplete
	}
	if top.Ino == objstore.VolumeRoot(objstore.RootVolume) {
		internal := path.Join(top.Path, objstore.SwiftAccountsDir)
		accounts = slices.DeleteFunc(accounts, func(e Entry) bool { return e.Path == internal })
	}
	slices.SortFunc(accounts, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(b.Used.Bytes, a.Used.Bytes), strings.Compare(a.Path, b.Path))
	})
	r := Report{Accounts: accounts, Count: len(accounts)}
	var total Usage
	for _, a := range accounts {
		if total.add(a.Usage); a.TrashBytes > r.MostTrash.TrashBytes {
			r.MostTrash = a
		}
	}
	r.Total, r.TotalUncounted = total.Used, total.Uncounted
	if n > 0 && n < len(accounts) {
		r.Accounts = accounts[:n]
	}
	return r, cmp.Or(incomplete, markEncrypted(ctx, s, r.Accounts))
}

// Sizes returns the bytes of every account at or below top. It fails if one is unavailable.
func Sizes(ctx context.Context, s Store, top Dir) (map[objstore.VolumeID]uint64, error) {
	accounts, _, err := survey(ctx, s, top)
	if err != nil {
		return nil, err
	}
	sizes := make(map[objstore.VolumeID]uint64, len(accounts))
	for _, a := range accounts {
		sizes[a.Ino.Volume()] = a.Used.Bytes
	}
	return sizes, nil
}

// markEncrypted sets Encrypted, except for accounts that have been removed meanwhile.
func markEncrypted(ctx context.Context, s Store, accounts []Entry) error {
	tasks, ctx := errgroup.WithContext(objstore.WithPeek(ctx))
	tasks.SetLimit(parallel)
	for i := range accounts {
		a := &accounts[i]
		tasks.Go(func() error {
			hasKey, err := hasAttr(ctx, s, a.Ino, objstore.KeyAttr)
			if hasKey {
				a.Converting, err = hasAttr(ctx, s, a.Ino, objstore.PlaintextAttr)
			}
			switch {
			case err == nil:
				a.Encrypted = new(hasKey && !a.Converting)
			case !objstore.Gone(err):
				return fmt.Errorf("check whether %s is encrypted: %w", a.Path, err)
			}
			return nil
		})
	}
	return tasks.Wait()
}

func hasAttr(ctx context.Context, s Store, ino objstore.Ino, name string) (bool, error) {
	_, err := s.GetXattr(ctx, ino, name)
	if errors.Is(err, objstore.NoAttr) {
		return false, nil
	}
	return err == nil, err
}

// List returns the accounts and domains at or below top that have a quota, by path.
// If some accounts are unavailable, it lists the others and returns an error too.
func List(ctx context.Context, s Store, top Dir) ([]Entry, error) {
	accounts, dirs, incomplete := survey(ctx, s, top)
	if accounts == nil {
		return nil, incomplete
	}
	err := each(ctx, dirs, func(ctx context.Context, d *directory) (err error) {
		d.Limit, err = Get(ctx, s, d.Ino)
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, d := range dirs {
		accounts = append(accounts, d.Entry)
	}
	list := slices.DeleteFunc(accounts, func(e Entry) bool { return e.Limit == Amount{} })
	slices.SortFunc(list, func(a, b Entry) int { return strings.Compare(a.Path, b.Path) })
	return list, incomplete
}

// Describe returns the usage and quota of one account or domain.
func Describe(ctx context.Context, s Store, dir Dir) (e Entry, err error) {
	accounts, dirs, err := survey(ctx, s, dir)
	switch {
	case err != nil:
		return e, err
	case dir.IsAccount():
		return accounts[0], nil
	}
	e = dirs[0].Entry
	e.Limit, err = Get(ctx, s, dir.Ino)
	return e, err
}

// directory is a directory of the root volume. Used is the sum of the accounts that its quota counts.
type directory struct {
	Entry
	children []Dir
}

// survey finds the accounts and the other directories at or below top, and their usage.
// After an error, accounts is nil or holds the available ones.
func survey(ctx context.Context, s Store, top Dir) (accounts []Entry, dirs []*directory, err error) {
	if !top.IsAccount() && top.Ino.Volume() != objstore.RootVolume {
		return nil, nil, fmt.Errorf("%s is inside an account; give the account's top directory: %w", top.Path, objstore.Invalid)
	}
	accounts = []Entry{}
	var vols []objstore.VolumeID
	for level := []Dir{top}; len(level) > 0; {
		first := len(dirs)
		for _, d := range level {
			if d.IsAccount() {
				accounts, vols = append(accounts, Entry{Dir: d}), append(vols, d.Ino.Volume())
			} else {
				dirs = append(dirs, &directory{Entry: Entry{Dir: d}})
			}
		}
		if err := each(ctx, dirs[first:], func(ctx context.Context, d *directory) error { return d.list(ctx, s) }); err != nil {
			return nil, nil, err
		}
		level = nil
		for _, d := range dirs[first:] {
			level = append(level, d.children...)
		}
	}
	usage, err := s.Usage(ctx, vols)
	if errors.Is(err, objstore.Unavailable) && len(usage) > 0 {
		unknown := func(e Entry) bool { _, ok := usage[e.Ino.Volume()]; return !ok }
		accounts = slices.DeleteFunc(accounts, unknown)
		err = fmt.Errorf("the usage of %s is incomplete (unavailable accounts: %d); see 'pillarbox health detail': %w", top.Path, len(vols)-len(accounts), err)
	} else if err != nil {
		return nil, nil, fmt.Errorf("read the usage of %s: %w", top.Path, err)
	}
	for i := range accounts {
		accounts[i].Usage = usage[accounts[i].Ino.Volume()]
	}
	sumDirectories(dirs, usage)
	return accounts, dirs, err
}

// sumDirectories takes parents before their children.
func sumDirectories(dirs []*directory, usage map[objstore.VolumeID]Usage) {
	sums := map[objstore.Ino]Usage{}
	for _, d := range slices.Backward(dirs) {
		for _, child := range d.children {
			if child.IsAccount() {
				d.add(usage[child.Ino.Volume()])
			} else {
				d.add(sums[child.Ino])
			}
		}
		sums[d.Ino] = d.Usage
	}
}

func (d *directory) list(ctx context.Context, s Store) error {
	for e, err := range objstore.Entries(ctx, s, d.Ino) {
		if err != nil {
			return err
		}
		if e.Type == objstore.ModeDir {
			d.children = append(d.children, Dir{Ino: e.Ino, Path: path.Join(d.Path, e.Name)})
		}
	}
	return nil
}

// each calls fn concurrently. It ignores directories that have been removed meanwhile.
func each(ctx context.Context, dirs []*directory, fn func(context.Context, *directory) error) error {
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.SetLimit(parallel)
	for _, d := range dirs {
		tasks.Go(func() error {
			if err := fn(ctx, d); err != nil && !objstore.Gone(err) {
				return fmt.Errorf("%s: %w", d.Path, err)
			}
			return nil
		})
	}
	return tasks.Wait()
}
