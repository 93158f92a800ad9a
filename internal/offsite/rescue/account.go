package rescue

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// account rescues the files of one replica of a volume.
type account struct {
	*rescuer
	top      *node
	holds    objstore.Holds // that cover it in the former primary
	deleted  bool           // only its trash is left there
	unnamed  bool           // no source has its name, so that of top is a placeholder
	borrowed bool           // its name is from another source, which may be from after a fork
	nodes    []*node        // top and all below it, by inode number
	earlier  []replica      // of the same account, from other sources

	target   *node          // its place in the new primary, once needed
	past     mailmerge.Past // with the new primary, if the stores have diverged
	shared   bool           // its volume ID means this account in the new primary
	removed  bool           // its name may belong to another person, so target has a new one
	prepared bool           // see prepareTarget

	comparer *mailmerge.Comparer
	live     *liveAccount // the target's contents, once needed

	missing   []*node          // messages to deliver
	delivered []string         // their paths in the target
	copied    []string         // the paths of the messages that an earlier run has delivered
	unsaved   []*node          // files that cannot be merged
	damaged   map[*node]bool   // those of unsaved that the target has, but cannot read
	settled   map[version]bool // false after a failure
	failures  []failure
}

// replica is another source's copy of an account.
type replica struct {
	account *account
	past    mailmerge.Past
}

type failure struct {
	file *node
	err  error
}

// version identifies a file across replicas, in any folder and with any flags.
type version struct {
	ino   objstore.Ino
	name  string
	size  uint64
	mtime int64
}

func (n *node) version() version {
	return version{n.attr.Ino, mailmerge.Identity(n.name), n.attr.Size, n.attr.Mtime}
}

func (n *node) isFile() bool {
	kind := n.attr.Mode & objstore.ModeType
	return kind == objstore.ModeRegular || kind == objstore.ModeSymlink
}

func (r *rescuer) newAccount(top *node, deleted bool) *account {
	a := &account{rescuer: r, top: top, deleted: deleted, shared: !r.opt.Diverged || top.parent == nil, damaged: map[*node]bool{}, settled: map[version]bool{}}
	a.comparer = mailmerge.NewComparer(r.from.source(), r.to.source())
	a.comparer.Suspect = r.opt.Diverged // the source then gives up its copies
	if top.parent != nil {
		a.holds = r.from.holdsOn(top.attr.Ino, cmp.Or(top.parent.attr.Ino, top.attr.Parent), r.from.ancestorsOfNode(top.parent))
	}
	return a
}

// listVolume returns the readable nodes of a volume by inode number, also after an error.
func listVolume(ctx context.Context, s Store, top *node) (nodes []*node, failed error) {
	nodes = []*node{top}
	for n, err := range walk(ctx, s, top) {
		if err != nil {
			failed = errors.Join(failed, err)
		} else if !n.attr.Ino.IsVolumeRoot() {
			nodes = append(nodes, n)
		}
	}
	slices.SortStableFunc(nodes, func(a, b *node) int { return cmp.Compare(a.attr.Ino, b.attr.Ino) })
	return nodes, failed
}

// run rescues all readable files. Before are the replicas of the volume ID that have already run.
func (a *account) run(ctx context.Context, before ...*account) (unlisted error) {
	if a.deleted && len(a.holds) == 0 {
		return nil
	}
	if erased, err := a.isErased(ctx); err != nil {
		return err
	} else if erased {
		a.note(&a.report.Notes, "accounts that were erased since are left out")
		return nil
	}
	a.nodes, unlisted = listVolume(ctx, a.from, a.top)
	if a.opt.Diverged {
		if err := a.relate(ctx, before); err != nil {
			return errors.Join(unlisted, err)
		}
	}
	for _, n := range a.nodes {
		a.opt.Progress(a.seen.Add(1))
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !n.isFile() && !a.isDirObject(ctx, n), a.disposable(ctx, n):
		case slices.ContainsFunc(a.earlier, func(r replica) bool { return r.account.settled[n.version()] }):
		case a.isNew(n) || n.attr.Ctime >= a.opt.Since.UnixNano():
			a.settle(n, a.rescue(ctx, n))
		case len(a.holds) > 0 && maildir.IsMessage(n.parent.name, n.name): // the new primary may have purged it
			a.settle(n, a.keepHeld(ctx, n))
		}
	}
	return errors.Join(unlisted, a.mergeMissing(ctx), a.saveFiles(ctx), a.rescueHeld(ctx))
}

// relate compares the account's history with those of the new primary and of other replicas.
func (a *account) relate(ctx context.Context, before []*account) error {
	if err := a.locate(ctx); err != nil {
		return err
	}
	for _, other := range before {
		if a.sameTarget(other) {
			past, _ := compareHistory(ctx, a.nodes, other.from) // the other replica has reported its damage
			a.earlier = append(a.earlier, replica{other, past})
		}
	}
	return nil
}

func (a *account) sameTarget(b *account) bool {
	return a.target != nil && b.target != nil && a.target.path() == b.target.path()
}

func (a *account) settle(n *node, err error) {
	if a.settled[n.version()] = err == nil; err != nil {
		a.failures = append(a.failures, failure{n, err})
	}
}

func (a *account) settleAll(files []*node, err error) {
	for _, n := range files {
		a.settle(n, err)
	}
}

// reportFailures reports the files that no other replica has supplied.
func (a *account) reportFailures(replicas []*account) {
	locked := slices.ContainsFunc(a.holds, func(h objstore.Hold) bool { return h.Locked })
	for _, f := range a.failures {
		supplies := func(b *account) bool { return b != a && a.sameTarget(b) && b.settled[f.file.version()] }
		if !slices.ContainsFunc(replicas, supplies) {
			a.fail(f.file.path(), f.err, locked && !mailmerge.IsDamaged(f.err))
		}
	}
}

// twin returns the new primary's attributes of an unchanged file, or nil.
func (a *account) twin(ctx context.Context, n *node) (*objstore.Attr, error) {
	if !a.shared {
		return nil, nil
	}
	same, err := a.to.inode(ctx, n.attr.Ino)
	if same == nil || !mailmerge.LooksAlike(*same, n.attr) {
		return nil, err
	}
	if a.opt.Diverged && a.removed && same.Nlink > 0 { // in a volume that has lost its name
		return nil, nil
	}
	return same, nil
}

// verifyTwin compares a file with the result of twin.
func (a *account) verifyTwin(ctx context.Context, n *node, same *objstore.Attr) (mailmerge.State, error) {
	if same == nil {
		return mailmerge.Gone, nil
	}
	return a.comparer.Verify(ctx, a.from.file(n), &mailmerge.Live{Path: n.path(), Attr: *same})
}

func (a *account) rescue(ctx context.Context, n *node) error {
	if n.attr.IsDir() {
		return a.rescueDirObject(ctx, n)
	}
	isMessage := n.isMessage() && a.isFolder(ctx, n.parent.parent) && len(n.path()) < mailmerge.MaxPath // else it is saved
	same, err := a.twin(ctx, n)
	if err != nil {
		return err
	}
	state, err := a.verifyTwin(ctx, n, same)
	if err != nil || state == mailmerge.Intact && (!isMessage || same.Nlink == 0 || had(a.past, n)) {
		return err // unchanged, moved, or deleted there and in the trash
	}
	if isMessage {
		if has, err := a.hasMessage(ctx, n); err != nil || has {
			return err
		}
	}
	switch deleted, err := a.deletedLater(ctx, n); {
	case err != nil:
		return err
	case deleted && len(a.holds) > 0:
		return a.keepHeld(ctx, n)
	case deleted:
		a.note(&a.report.Deleted, a.moved(n, a.target).path())
		return nil
	case !isMessage || a.removed || len(a.live.Named(n.name)) > 0:
		a.unsaved, a.damaged[n] = append(a.unsaved, n), state == mailmerge.Unreadable && same.Nlink > 0
		return nil
	}
	a.missing = append(a.missing, n)
	return nil
}

// deletedLater reports whether the new primary or another replica has provably deleted a message.
func (a *account) deletedLater(ctx context.Context, n *node) (bool, error) {
	if !a.skipDeleted || !maildir.IsMessage(n.parent.name, n.name) {
		return false, nil
	}
	if had(a.past, n) {
		return deletedIn(ctx, a.past, a.to, n)
	}
	return slices.ContainsFunc(a.earlier, func(r replica) bool {
		deleted, _ := deletedIn(ctx, r.past, r.account.from, n) // a damaged record proves nothing
		return deleted
	}), nil
}

// moved returns a node's place below another top directory.
func (a *account) moved(n, top *node) *node {
	if n == a.top {
		return top
	}
	return a.moved(n.parent, top).child(n.name, n.attr)
}
