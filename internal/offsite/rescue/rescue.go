// Package rescue copies the files that a former primary accepted after its standby was promoted.
// A copy of a store that has gone back in time counts as a former primary.
//
// Maildir messages go into their folders. Other files cannot be merged, and are saved in a
// directory of their account. Deletions and changed flags are not carried over, but deleted
// mail under a hold goes into the new primary's trash.
package rescue

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/cachefs"
	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/volume"
)

const workers = 8 // accounts

// Options configure Run.
type Options struct {
	// Forks holds, for each volume that the standby had, the first inode number that it lacked.
	Forks map[objstore.VolumeID]uint64
	// Since selects older inodes by their ctime. New ones are found whatever the clocks showed.
	Since    time.Time
	Dir      string // for the files that are no messages
	DryRun   bool
	Progress func(files int64)
	// Diverged means that both stores may have issued the same volume IDs and inode numbers.
	Diverged bool
}

// Store is one of the two stores.
type Store struct {
	*cachefs.FS
	Client *client.Client
}

// trash returns the trash entries of a volume.
func (s Store) trash(ctx context.Context, vol objstore.VolumeID) (all []objstore.TrashEntry, _ error) {
	for after := (objstore.TrashID{}); ; after = all[len(all)-1].TrashID {
		page, err := s.Client.Trash(ctx, vol, after)
		if all = append(all, page...); err != nil || len(page) < objstore.MaxTrashBatch {
			return all, err
		}
	}
}

// Report lists paths in the new primary.
type Report struct {
	Delivered []string `json:"delivered"`
	Saved     []string `json:"saved"`
	Held      []string `json:"held"`   // in the trash
	Failed    []string `json:"failed"` // each with its cause
	Locked    int      `json:"locked"` // those of Failed that a locked hold protects
}

// node is a name in the former primary.
type node struct {
	parent *node
	name   string
	attr   objstore.Attr
}

func (n *node) path() string {
	if n.parent == nil {
		return "/"
	}
	return path.Join(n.parent.path(), n.name)
}

func (n *node) isMessage() bool {
	return n.attr.Mode&objstore.ModeType == objstore.ModeRegular && (n.parent.name == "new" || n.parent.name == "cur")
}

type rescuer struct {
	from, to Store
	opt      Options
	accounts *errgroup.Group
	seen     atomic.Int64

	mu     sync.Mutex
	report Report
}

// Run compares all files. Every change of to must be durable when it returns.
func Run(ctx context.Context, from, to *stack.Stack, opt Options) (*Report, error) {
	if lacks, _ := from.Store.LacksKeyFile(ctx); lacks { // after an error, each encrypted file fails by itself
		return nil, fault.Usage.Errorf("the store has encrypted accounts; give --key-file")
	}
	r := &rescuer{from: Store{from.FS, from.Client}, to: Store{to.FS, to.Client}, opt: opt, report: Report{Delivered: []string{}, Saved: []string{}, Held: []string{}, Failed: []string{}}}
	root, err := r.from.GetAttr(ctx, objstore.VolumeRoot(objstore.RootVolume))
	if cm, id := to.Client.Map(), from.Client.Map().FSID; err == nil && id != cm.FSID && id != cm.Site.Peer {
		err = r.checkRelated(ctx, &node{attr: root})
	}
	if err != nil {
		return nil, err
	}
	r.accounts, ctx = errgroup.WithContext(ctx)
	r.accounts.SetLimit(workers + 1)
	r.accounts.Go(func() error { return r.volume(ctx, &node{attr: root}) })
	err = r.accounts.Wait()
	for _, list := range [][]string{r.report.Delivered, r.report.Saved, r.report.Held, r.report.Failed} {
		slices.Sort(list)
	}
	return &r.report, err
}

// walk yields the names below a directory, with their attributes. It does not enter other volumes.
func walk(ctx context.Context, fs Store, dir *node) iter.Seq2[*node, error] {
	const pageSize = 1000
	return func(yield func(*node, error) bool) {
		for queue := []*node{dir}; len(queue) > 0; queue = queue[1:] {
			for after, more := uint64(0), true; more; {
				page, err := fs.ReadDir(ctx, queue[0].attr.Ino, after, pageSize, true)
				if err != nil && !objstore.Gone(err) {
					yield(nil, fmt.Errorf("list %q: %w", queue[0].path(), err))
					return
				}
				more = len(page) == pageSize
				for _, e := range page {
					n := &node{parent: queue[0], name: e.Name}
					if after, err = e.Cookie, nil; e.Attr != nil {
						n.attr = *e.Attr
					} else if n.attr, err = fs.GetAttr(ctx, e.Ino); objstore.Gone(err) {
						continue
					}
					if !yield(n, err) {
						return
					}
					if n.attr.IsDir() && !e.Ino.IsVolumeRoot() {
						queue = append(queue, n)
					}
				}
			}
		}
	}
}

func (r *rescuer) volume(ctx context.Context, top *node) error {
	a := r.newAccount(top)
	above := map[objstore.Ino]*node{top.attr.Ino: top} // in the root volume: all directories
	for n, err := range walk(ctx, r.from, top) {
		if err != nil {
			return err
		}
		r.opt.Progress(r.seen.Add(1))
		switch kind := n.attr.Mode & objstore.ModeType; {
		case n.attr.Ino.IsVolumeRoot():
			r.accounts.Go(func() error { return r.volume(ctx, n) })
		case kind == objstore.ModeDir && top.parent == nil:
			above[n.attr.Ino] = n
		case kind != objstore.ModeRegular && kind != objstore.ModeSymlink:
		case r.isNew(n) || n.attr.Ctime >= r.opt.Since.UnixNano():
			a.noteFailure(n, a.rescue(ctx, n))
		case len(a.holds) > 0 && volume.IsMessage(n.parent.name, n.name): // the new primary may have purged it
			a.noteFailure(n, a.keepHeld(ctx, n))
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	if top.parent == nil {
		return r.holdsAboveAccounts(ctx, above)
	}
	return a.rescueHeld(ctx)
}

// errDamaged marks the failure of a file that nobody can read any more.
var errDamaged = errors.New("it is damaged")

func (a *account) noteFailure(n *node, err error) {
	if err != nil {
		a.fail(n, err, !errors.Is(err, errDamaged) && slices.ContainsFunc(a.holds, func(h objstore.Hold) bool { return h.Locked }))
	}
}

func (r *rescuer) fail(n *node, err error, locked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.report.Failed = append(r.report.Failed, fmt.Sprintf("%s: %v", n.path(), err)); locked {
		r.report.Locked++
	}
}

func (r *rescuer) isNew(n *node) bool { return n.attr.Ino.Local() >= r.opt.Forks[n.attr.Ino.Volume()] }

func (r *rescuer) note(list *[]string, entry string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*list = append(*list, entry)
}

// isFolder reports whether a directory is a Maildir folder.
func (r *rescuer) isFolder(ctx context.Context, dir *node) bool {
	if dir == nil {
		return false
	}
	cur, err := r.from.Lookup(ctx, dir.attr.Ino, "cur")
	return err == nil && cur.IsDir()
}

// disposable reports whether a file is an unfinished delivery, or a Maildir's index or lock.
func (r *rescuer) disposable(ctx context.Context, n *node) bool {
	if n.parent.name == "tmp" {
		return r.isFolder(ctx, n.parent.parent)
	}
	return slices.ContainsFunc([]string{"dovecot-uid", "dovecot.index", "dovecot.list.index", "dovecot.mailbox.log", "courierimapuiddb", "maildirsize", "maildirfolder"},
		func(prefix string) bool { return strings.HasPrefix(n.name, prefix) }) && r.isFolder(ctx, n.parent)
}

// checkRelated requires a common past of stores with different IDs, as after a restore. The
// atime of the root directory is the time of the store's creation, unless a program has set it.
func (r *rescuer) checkRelated(ctx context.Context, root *node) error {
	if same, err := r.to.GetAttr(ctx, root.attr.Ino); err != nil || same.Atime == root.attr.Atime {
		return err
	}
	if shares, err := r.sharesFile(ctx, root); err != nil || shares {
		return err
	}
	return fault.Foreign.Errorf("the source is not a copy of this store; check its path, or mount it and use 'pillarbox import'")
}
