package rescue

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/internal/core/simsync"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
	"pillarbox/objstore/lostgroup"
)

// reservations keeps two accounts from choosing one new name.
type reservations struct {
	mu      simsync.Mutex
	origins map[string]string // by path
	targets map[string]*node  // by origin and former path
}

// locate finds the account in the new primary, where it may have another name. Neither an equal
// name nor an equal volume ID alone proves that two accounts belong to the same person.
func (a *account) locate(ctx context.Context) error {
	if a.top.parent == nil {
		a.target = a.top
	}
	if a.target != nil {
		return nil
	}
	now, err := a.to.PathOf(ctx, a.top.attr.Ino)
	if err != nil && !objstore.Gone(err) {
		return err
	}
	if a.opt.Diverged {
		if err := a.identify(ctx, now); err != nil {
			return err
		}
	}
	a.removed = a.deleted
	switch {
	case a.shared && now == "":
		_, had := a.opt.Forks[a.top.attr.Ino.Volume()]
		a.removed = a.removed || had || a.opt.Diverged
	case a.shared && (path.Dir(now) != "/lost+found" || now == a.top.path()):
		if a.target, a.removed = nodeAt(now, a.top.attr), false; a.unnamed {
			*a.top = *a.target
		}
		return nil
	}
	if restored, err := a.restoredAsNamesake(ctx, now); err != nil {
		return err
	} else if restored {
		a.target, a.shared, a.removed, a.past = a.top, false, false, mailmerge.Past{}
		return nil
	}
	return a.chooseName(ctx)
}

// nodeAt returns the node of an existing directory of the new primary.
func nodeAt(dir string, attr objstore.Attr) *node {
	n := &node{}
	for name := range strings.FieldsFuncSeq(dir, func(r rune) bool { return r == '/' }) {
		n = n.child(name, attr)
	}
	return n
}

// identify sets shared and past. Now is the path of the new primary's volume with the account's ID, or "".
func (a *account) identify(ctx context.Context, now string) error {
	there, err := a.to.inode(ctx, a.top.attr.Ino)
	if there == nil {
		return err
	}
	past, err := compareHistory(ctx, a.nodes, a.to)
	if err != nil {
		return err
	}
	mark, err := a.to.xattr(ctx, a.top.attr.Ino, a.proofAttr())
	if err != nil {
		return err
	}
	earlier, live, err := a.owners(ctx, now, *there)
	if err != nil {
		return err
	}
	earlier.Former, live.Former = nil, nil // the question is whether the two are one volume
	proof := mailmerge.Past{Proven: past.Proven || mark != "", Likely: past.Likely && !a.borrowed}
	if a.shared = mailmerge.SameOwner(earlier, live, proof); a.shared && (proof.Proven || proof.Likely) {
		a.past = past
	}
	// An account that was given up has only its name left, and the source may lack that.
	if !a.shared && a.unnamed && live.Losses > earlier.Losses && now != "" {
		if a.shared = lostgroup.Closed(*there); !a.shared {
			a.shared, err = a.sharesMessage(ctx, nodeAt(now, *there))
		}
	}
	return err
}

// owners returns the identities of the account, and of one in the new primary.
func (a *account) owners(ctx context.Context, path string, top objstore.Attr) (earlier, live mailmerge.Owner, err error) {
	earlier, _ = a.from.source().Owner(ctx, a.from.Client.Map(), a.top.path(), a.top.attr) // a damaged record proves nothing
	if earlier.Store = ""; a.unnamed {                                                     // checkRelated has compared the stores
		earlier.Path = ""
	}
	live, err = a.to.source().Owner(ctx, a.to.Client.Map(), path, top)
	return earlier, live, err
}

// continueAccount lets later restores recognize an account of the new primary as that of the source.
func (r *rescuer) continueAccount(ctx context.Context, top objstore.Attr, from *node) error {
	earlier, _ := r.from.source().Owner(ctx, r.from.Client.Map(), "", from.attr) // only the former IDs can be missing
	live, err := r.to.source().Owner(ctx, r.to.Client.Map(), "", top)
	if err != nil {
		return err
	}
	return r.to.SetXattr(ctx, objstore.SetXattr{Ino: top.Ino, Name: mailmerge.FormerAttr, Value: live.Continuing(earlier)})
}

// proofAttr names the attribute that replaces the proof of a common past, because a rescue changes ctimes.
func (a *account) proofAttr() string { return fmt.Sprint(originAttr, ".", a.top.attr.Ctime) }

// restoredAsNamesake reports whether a restore has created the account of the same name for this one.
func (a *account) restoredAsNamesake(ctx context.Context, now string) (bool, error) {
	if !a.opt.Diverged || a.unnamed || a.deleted || a.borrowed && now == a.top.path() { // the last: its ID was reused
		return false, nil
	}
	top, err := a.to.target().Stat(ctx, a.top.path())
	if err != nil || top == nil || !top.Ino.IsVolumeRoot() {
		return false, err
	}
	earlier, live, err := a.owners(ctx, a.top.path(), *top)
	if a.borrowed {
		earlier.Path = ""
	}
	return err == nil && mailmerge.SameOwner(earlier, live, mailmerge.Past{}), err
}

// sharesMessage reports whether an account of the new primary has one of the messages.
func (a *account) sharesMessage(ctx context.Context, other *node) (bool, error) {
	listing, err := a.listMessages(ctx, other)
	live := mailmerge.NewInventory(a.comparer, other.path(), nil, listing.Messages)
	return slices.ContainsFunc(a.nodes, func(n *node) bool {
		return n.isMessage() && slices.ContainsFunc(live.Named(n.name), func(l *mailmerge.Live) bool { return mailmerge.LooksAlike(l.Attr, n.attr) })
	}), err
}

// chooseName sets the target to the account that a rescue has created for this one, or else to a free name.
func (a *account) chooseName(ctx context.Context) error {
	a.names.mu.Lock()
	defer a.names.mu.Unlock()
	if a.names.origins == nil {
		a.names.origins, a.names.targets = map[string]string{}, map[string]*node{}
	}
	key := fmt.Sprint(origin(a.top), a.top.path(), a.deleted)
	if a.names.targets[key] == nil {
		name, err := a.freeName(ctx)
		if err != nil {
			return err
		}
		target := a.top.parent.child(name, a.top.attr)
		a.names.targets[key], a.names.origins[target.path()] = target, origin(a.top)
	}
	a.target = a.names.targets[key]
	a.removed = a.unnamed || a.target.name != a.top.name
	return nil
}

func (a *account) freeName(ctx context.Context) (string, error) {
	siblings, err := a.namesLike(ctx, a.top)
	if err != nil {
		return "", err
	}
	taken := map[string]bool{}
	for _, e := range siblings {
		there, err := a.to.inode(ctx, e.Ino)
		if err != nil {
			return "", err
		}
		taken[e.Name] = there != nil || e.Ino != a.top.attr.Ino // only the account's own name may be left of it
		mark, err := a.to.xattr(ctx, e.Ino, originAttr)
		if err != nil || mark == origin(a.top) {
			return e.Name, err
		}
	}
	free := func(name string) bool {
		return !taken[name] && a.names.origins[path.Join(a.top.parent.path(), name)] == ""
	}
	if (!a.removed || a.unnamed) && free(a.top.name) {
		return a.top.name, nil
	}
	name := a.top.name + "." + a.opt.Dir
	if a.deleted { // several accounts can have had its name
		name += fmt.Sprint(".", a.top.attr.Ino.Volume())
	}
	for i := 1; ; i++ {
		if free(numbered(name, i)) {
			return numbered(name, i), nil
		}
	}
}

func numbered(name string, i int) string {
	if i == 1 {
		return name
	}
	return fmt.Sprint(name, ".", i)
}

// namesLike returns the new primary's entries with an account's name, with or without a suffix.
func (r *rescuer) namesLike(ctx context.Context, top *node) (found []objstore.DirEntry, _ error) {
	dir, err := r.resolve(ctx, top.parent, false)
	if objstore.Gone(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for e, err := range objstore.Entries(ctx, r.to, dir) {
		if err != nil {
			return nil, err
		}
		if e.Name == top.name || strings.HasPrefix(e.Name, top.name+".") {
			found = append(found, e)
		}
	}
	return found, nil
}

// claimTarget records that the target is this account, and opens it if it had been given up.
func (a *account) claimTarget(ctx context.Context) error {
	top := a.top.attr
	if err := a.to.SetXattr(ctx, objstore.SetXattr{Ino: top.Ino, Name: a.proofAttr(), Value: []byte("1")}); err != nil {
		return err
	}
	if there, err := a.to.GetAttr(ctx, top.Ino); err != nil || !lostgroup.Closed(there) {
		return err
	}
	// A restore that has the lock relies on the account staying closed.
	return a.whileLocked(ctx, func(locked direct.Target) error { return locked.WhileHeld(ctx, a.openLost) })
}

// openLost gives the target its former owner and mode, unless a restore has opened it.
func (a *account) openLost(ctx context.Context) error {
	top := a.top.attr
	there, err := a.to.GetAttr(ctx, top.Ino)
	if err == nil && lostgroup.Closed(there) {
		owner := objstore.SetAttr{Ino: top.Ino, Set: objstore.SetMode | objstore.SetUid | objstore.SetGid, Mode: top.Mode &^ objstore.ModeType, Uid: top.Uid, Gid: top.Gid}
		if err = a.continueAccount(ctx, there, a.top); err == nil {
			_, err = a.to.SetAttr(ctx, owner, false, cachefs.Caller{})
		}
	}
	return err
}

// prepareTarget precedes each change of the target.
func (a *account) prepareTarget(ctx context.Context) error {
	if a.prepared {
		return nil
	}
	dir, err := a.resolve(ctx, a.target, false)
	if err == nil {
		err = a.awaitRestore(ctx, dir)
	}
	switch {
	case err != nil && !objstore.Gone(err):
		return err
	case a.deleted:
	case a.removed && a.inBucket(ctx, a.top):
		a.note(&a.report.Notes, fmt.Sprintf("the objects of the bucket %s are in %s, because its name may belong to another owner now", a.top.path(), a.target.path()))
	case a.removed:
		a.note(&a.report.Separate, a.target.path())
	case err != nil:
		a.note(&a.report.Created, a.target.path())
	case a.shared && a.opt.Diverged && a.top.parent != nil && !a.opt.DryRun:
		if err := a.claimTarget(ctx); err != nil {
			return err
		}
	}
	a.prepared = true
	return nil
}
