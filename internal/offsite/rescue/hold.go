package rescue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/core/wallclock"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// holdsOn returns the holds that protect all mail below a directory and have not ended.
func (s Store) holdsOn(dir, parent objstore.Ino, above objstore.Ancestors) objstore.Holds {
	return slices.DeleteFunc(s.Client.Map().Holds.CoveringNested(dir, parent, above), func(h objstore.Hold) bool {
		// Above also lists removed accounts, and the root for its own hold.
		ancestor := dir != h.Dir && dir.Volume() == objstore.RootVolume && slices.Contains(h.Above, dir)
		return ancestor || !objstore.Holds{h}.Active(wallclock.Ago)
	})
}

// ancestors returns the directories above a parent whose holds apply below it.
func (s Store) ancestors(ctx context.Context, parent objstore.Ino) (objstore.Ancestors, error) {
	return objstore.ReadAncestors(ctx, s.Client, parent)
}

// ancestorsOfNode is ancestors for a directory that a catalog has listed.
func (s Store) ancestorsOfNode(parent *node) objstore.Ancestors {
	var dirs []objstore.Ino
	for n := parent.parent; n != nil && n.parent != nil; n = n.parent {
		dirs = append(dirs, n.attr.Ino)
	}
	return objstore.NewAncestors(dirs...)
}

// lacksHold reports whether a directory of the new primary is absent, or less protected than a hold demands.
func (r *rescuer) lacksHold(ctx context.Context, dir *node, want objstore.Hold) (bool, error) {
	ino, err := r.resolve(ctx, dir, false)
	var attr objstore.Attr
	if err == nil {
		attr, err = r.to.GetAttr(ctx, ino)
	}
	if objstore.Gone(err) {
		return true, nil
	}
	var above objstore.Ancestors
	if err == nil {
		above, err = r.to.ancestors(ctx, attr.Parent)
	}
	if want.Until <= time.Now().Unix() { // nobody can set an end that has passed
		want.Until = 0
	}
	return !slices.ContainsFunc(r.to.holdsOn(ino, attr.Parent, above), func(h objstore.Hold) bool { return h.Includes(want) }), err
}

// requireHold reports a hold that the new primary lacks. The admin must set it, because a
// locked hold on the wrong directory could never be removed.
func (r *rescuer) requireHold(ctx context.Context, dir *node, h objstore.Hold) error {
	if lacks, err := r.lacksHold(ctx, dir, h); err != nil || !lacks {
		return err
	}
	const day = 24 * 60 * 60
	command := "pillarbox hold set"
	if h.Seconds%day != 0 {
		command += fmt.Sprintf(" --keep %ds", h.Seconds)
	} else if h.Seconds > 0 {
		command += fmt.Sprintf(" --keep %dd", h.Seconds/day)
	}
	if h.Until > time.Now().Unix() {
		command += " --until " + time.Unix(h.Until, 0).UTC().Format(time.RFC3339)
	}
	if h.Locked {
		command += " --lock"
	}
	r.fail(dir.path(), fmt.Errorf("the destination lacks its hold; run '%s' on this directory there", command), h.Locked)
	return nil
}

// holdsAboveAccounts checks the holds on the root volume's directories.
func (r *rescuer) holdsAboveAccounts(ctx context.Context, dirs map[objstore.Ino]*node) error {
	for _, h := range r.from.Client.Map().Holds {
		if dir := dirs[h.Dir]; dir != nil && (objstore.Holds{h}).Active(wallclock.Ago) {
			if err := r.requireHold(ctx, dir, h); err != nil {
				return err
			}
		}
	}
	return nil
}

// rescueHeld copies the held files of the account's trash, and checks its holds.
func (a *account) rescueHeld(ctx context.Context) error {
	if len(a.holds) == 0 {
		return nil
	}
	trash, err := a.from.trash(ctx, a.top.attr.Ino.Volume())
	if err := errors.Join(err, a.locate(ctx)); err != nil {
		return err
	}
	released := a.holds.Released(wallclock.Ago)
	for _, e := range trash {
		if e.Name != "" && e.Attr.IsRegular() && e.Deleted > released {
			n := a.top.child(e.Name, e.Attr)
			a.settle(n, a.keepHeld(ctx, n))
		}
	}
	top, err := a.resolve(ctx, a.target, false)
	exists := err == nil
	if exists && a.live != nil && !a.opt.DryRun {
		err = a.to.Remove(ctx, objstore.Remove{Parent: top, Name: a.heldDir().name, Dir: true})
	}
	if err != nil && !objstore.Gone(err) && !errors.Is(err, objstore.NotEmpty) {
		return err
	}
	for _, h := range a.holds {
		// holdsAboveAccounts checks the other holds, but the account may have left their directories.
		elsewhere := a.unnamed || a.target.parent.path() != a.top.parent.path()
		if h.Dir == a.top.attr.Ino || exists && elsewhere {
			if err := a.requireHold(ctx, a.target, h); err != nil {
				return err
			}
		}
	}
	return nil
}

// heldDir is the directory through which held files pass into the new primary's trash.
func (a *account) heldDir() *node {
	return a.target.child(a.opt.Dir+".deleted", objstore.Attr{Mode: a.top.attr.Mode, Uid: a.top.attr.Uid, Gid: a.top.attr.Gid})
}

// keepHeld puts a file into the new primary's trash, unless the new primary has it.
func (a *account) keepHeld(ctx context.Context, n *node) error {
	same, err := a.twin(ctx, n)
	if err != nil {
		return err
	}
	if a.opt.Diverged && !a.deleted && same != nil { // a volume that has lost its name has left the hold too
		if top, err := a.resolve(ctx, a.top, false); err != nil || top != a.top.attr.Ino {
			same = nil
		}
	}
	if state, err := a.verifyTwin(ctx, n, same); err != nil || state == mailmerge.Intact {
		return err
	}
	if has, err := a.hasMessage(ctx, n); err != nil || has {
		return err
	}
	dst := a.heldDir().child(n.name, n.attr)
	if !a.opt.DryRun {
		if err := a.copyToTrash(ctx, n, dst); err != nil {
			return err
		}
	}
	a.note(&a.report.Held, dst.path())
	return nil
}

func (a *account) copyToTrash(ctx context.Context, src, dst *node) error {
	if err := a.prepareTarget(ctx); err != nil {
		return err
	}
	dir, err := a.resolve(ctx, dst.parent, true)
	if err != nil {
		return err
	}
	for _, h := range a.holds {
		if lacks, err := a.lacksHold(ctx, a.target, h); err != nil {
			return err
		} else if lacks {
			return errors.New("it is held, and its account at the destination does not have that hold")
		}
	}
	if err := a.copy(ctx, src, dst); err != nil {
		return err
	}
	file, err := a.to.Lookup(ctx, dir, dst.name)
	if err != nil {
		return err
	}
	// The mark makes the trash keep a file of any name. It fails unless the leader knows of a hold.
	if err := a.to.SetXattr(ctx, objstore.SetXattr{Ino: file.Ino, Name: objstore.HeldAttr}); err != nil {
		return err
	}
	return a.to.Remove(ctx, objstore.Remove{Parent: dir, Name: dst.name, Only: file.Ino})
}
