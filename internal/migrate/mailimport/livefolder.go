package mailimport

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
)

// target returns the destination as restores see it. It begins further up, because the destination may not exist yet.
func (r *run) target() (*onmount.Target, error) {
	if r.to == nil {
		to, err := onmount.Open(nearestExisting(filepath.Dir(r.opt.Dst)))
		if err != nil {
			return nil, err
		}
		r.to = to
	}
	return r.to, nil
}

// liveFolder is a folder of the destination, which may have keywords already, and a mail server that uses it.
type liveFolder struct {
	*mailmerge.Folder
	dryRun bool
}

func (r *run) liveFolder(rel string, dryRun bool) (*liveFolder, error) {
	to, err := r.target()
	return &liveFolder{mailmerge.NewFolder(to, r.dst(rel), dryRun), dryRun}, err
}

// letters returns the sorted letters of a message's keywords. It omits those for which the folder has no letter left.
func (f *liveFolder) letters(ctx context.Context, keywords []string) (string, error) {
	var letters []byte
	for _, name := range keywords {
		letter, err := f.TranslateKeywords(ctx, "a", maildir.Keywords{name})
		removed := f.dryRun && onmount.IsMissing(err)
		if err != nil && !removed && !errors.Is(err, mailmerge.ErrTooManyKeywords) { // the scan has named those
			return "", err
		}
		letters = append(letters, letter...)
	}
	slices.Sort(letters)
	return string(slices.Compact(letters)), nil
}

// subscribeLater notes folders, as Maildir++ stores their names, for the list in the Maildir of an entry.
func (r *run) subscribeLater(top *entry, paths ...string) {
	r.subscriptions[top.rel] = append(r.subscriptions[top.rel], paths...)
}

// ownsSubscriptions reports whether a list is missing, or is as an import of this source has left it.
func (r *run) ownsSubscriptions(it *item) bool {
	var st unix.Stat_t
	if unix.Lstat(r.dst(it.rel), &st) != nil {
		return true
	}
	rec, known := r.j.file(it.rel)
	return st.Size == it.size && mtimeOf(&st) == it.mtime || known && st.Size == rec.size && mtimeOf(&st) == rec.mtime
}

// subscribe adds the folders of subscribeLater to the lists.
func (r *run) subscribe(ctx context.Context) (err error) {
	for top, paths := range r.subscriptions {
		err = errors.Join(err, at("subscribe to the folders in", r.dst(top), r.subscribeIn(ctx, r.dst(top), paths)))
	}
	return err
}

func (r *run) subscribeIn(ctx context.Context, top string, paths []string) error {
	to, err := r.target()
	if err != nil {
		return err
	}
	like, err := onmount.Lstat(top)
	if err != nil {
		return err
	}
	r.j.touch(top)
	err = mailmerge.TextFile(maildir.SubscriptionsFile, "", mailmerge.FileAttrIn(like)).CopyTo(ctx, to, top)
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	return mailmerge.ParseSubscriptions(strings.Join(paths, "\n"), ".").AddTo(ctx, to, filepath.Join(top, maildir.SubscriptionsFile), ".")
}
