package fence

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/fusefs/fence/dotlock"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/mutable"
	"pillarbox/objstore"
)

// change checks a change, runs it with the context from the check, and handles its refusal.
func (g *Guard) change(thread uint32, v objstore.VolumeID, check func() (context.Context, error), run func(context.Context) error) error {
	ctx, err := check()
	if err == nil {
		err = run(ctx)
	}
	return g.KickIfRefused(thread, v, err)
}

// ChangeData calls run to write, truncate or otherwise change a file's data. Run must use the given context.
func (g *Guard) ChangeData(ctx context.Context, thread uint32, ino objstore.Ino, run func(context.Context) error) error {
	check := func() (context.Context, error) {
		if err := g.bars.check(thread, ino.Volume()); err != nil {
			return nil, err
		}
		if err := g.traceMapChange(ctx, thread, ino); err != nil {
			return nil, err
		}
		return g.lockFiles.GuardFile(ctx, thread, ino)
	}
	return g.change(thread, ino.Volume(), check, func(ctx context.Context) error {
		if err := run(ctx); err != nil {
			return err
		}
		return g.checkReplaced(thread, ino) // afterwards, because the repair may have begun meanwhile
	})
}

// CreateFunc is cachefs.FS.Create or CreateExempt.
type CreateFunc func(*cachefs.FS, context.Context, objstore.Create) (objstore.Attr, *cachefs.Handle, error)

// Create creates a regular file, with the flags of open(2). It refuses only a barred process. That one would leave a
// lock file behind that it cannot write, so that others wait two minutes, or a message that it cannot enter into the index.
func (g *Guard) Create(ctx context.Context, thread, flags uint32, c objstore.Create, create CreateFunc) (a objstore.Attr, h *cachefs.Handle, err error) {
	open := func(ctx context.Context, marked objstore.Create) (a objstore.Attr, err error) {
		a, h, err = create(g.fs, ctx, marked)
		return a, err
	}
	check := func() (context.Context, error) { return ctx, g.bars.check(thread, c.Parent.Volume()) }
	err = g.change(thread, c.Parent.Volume(), check, func(ctx context.Context) (err error) {
		a, err = g.lockFiles.Create(ctx, thread, flags, c, open)
		return err
	})
	return a, h, err
}

// Link is cachefs.FS.Link for a thread.
func (g *Guard) Link(ctx context.Context, thread uint32, c objstore.Link) (a objstore.Attr, err error) {
	check := func() (context.Context, error) { return g.checkLink(ctx, thread, c) }
	err = g.change(thread, c.Parent.Volume(), check, func(ctx context.Context) (err error) {
		a, err = g.lockFiles.Link(ctx, thread, c)
		return err
	})
	return a, err
}

// checkLink keeps a fenced process from publishing files, which the lock's next owner may have added
// already. Dovecot is refused only once it is barred, which its next use of the fenced file causes.
func (g *Guard) checkLink(ctx context.Context, thread uint32, c objstore.Link) (context.Context, error) {
	v := c.Parent.Volume()
	if _, tracked := g.files.in(v); !tracked || isLockName(c.Name) || g.callers.Identify(thread).IsDovecot() {
		return ctx, g.bars.check(thread, v)
	}
	pinned := g.fs.Pin(ctx, v) // first, as in checkName
	return pinned, g.files.check(thread, v, anyFile)
}

func isLockName(name string) bool { return strings.HasSuffix(name, "lock") }

// Remove unlinks a file.
func (g *Guard) Remove(ctx context.Context, thread uint32, c objstore.Remove) error {
	check := func() (context.Context, error) { return g.checkName(ctx, thread, c.Parent, c.Name) }
	return g.change(thread, c.Parent.Volume(), check, func(ctx context.Context) error {
		if c.Name == maildir.UIDListLock && !g.finishesUnderLock(thread, dotlock.Name{Dir: c.Parent, Name: c.Name}) {
			if err := g.lockFiles.TouchUIDList(ctx, c.Parent, g.kernel.DropAttrs); err != nil {
				return err
			}
		}
		return g.lockFiles.Remove(ctx, thread, c)
	})
}

// finishesUnderLock reports whether a thread that removes a lock file is its owner, and was not
// interrupted. Dovecot also removes the lock of a dead process, and its own after a failure.
func (g *Guard) finishesUnderLock(thread uint32, at dotlock.Name) bool {
	v := at.Dir.Volume()
	return g.lockFiles.Owns(thread, at) && g.bars.check(thread, v) == nil && g.files.check(thread, v, anyFile) == nil
}

// Rename is cachefs.FS.Rename for a thread.
func (g *Guard) Rename(ctx context.Context, thread uint32, c objstore.Rename) error {
	check := func() (context.Context, error) {
		if mutable.IsImportName(c.OldName) { // it publishes a file, as a link does
			return g.checkLink(ctx, thread, objstore.Link{Parent: c.NewParent, Name: c.NewName})
		}
		ctx, err := g.checkName(ctx, thread, c.NewParent, c.NewName)
		if err != nil {
			g.lockFiles.Refused(thread, dotlock.Name{Dir: c.OldParent, Name: c.OldName})
		}
		return ctx, err
	}
	return g.change(thread, c.OldParent.Volume(), check, func(ctx context.Context) error {
		return g.guardRepair(ctx, thread, c, func() error { return g.lockFiles.Rename(ctx, thread, c) })
	})
}

// checkName returns the context for removing or replacing a name. A fenced process may do that
// only to lock files and to Maildir messages, which need no lock. A barred one is limited to its own messages.
func (g *Guard) checkName(ctx context.Context, thread uint32, dir objstore.Ino, name string) (context.Context, error) {
	v := dir.Volume()
	barred := g.bars.check(thread, v)
	if _, tracked := g.files.in(v); !tracked && barred == nil || isLockName(name) {
		return ctx, nil
	}
	pinned := g.fs.Pin(ctx, v) // first, because only this change may reveal that the lease has ended
	fenced := cmp.Or(barred, g.files.check(thread, v, anyFile))
	if fenced == nil {
		return pinned, nil
	}
	switch part, err := g.fs.NameAmong(ctx, dir, maildir.Parts...); {
	case err != nil || part == "tmp":
		return ctx, err
	case part != "" && (barred == nil || g.mayRollBack(ctx, thread, dir, name)):
		return ctx, nil
	}
	return nil, fenced
}

// mayRollBack reports whether a message can be a barred process's own delivery or copy. The process
// must change no other message, because it may match other hosts' index records to the wrong files.
func (g *Guard) mayRollBack(ctx context.Context, thread uint32, dir objstore.Ino, name string) bool {
	// Dovecot's names have the form SECONDS.M<microseconds>P<process>.HOST.
	if strings.Contains(name, fmt.Sprintf("P%d.", g.callers.OwnPID(thread))) {
		return true
	}
	a, err := g.fs.Lookup(ctx, dir, name)
	return err == nil && a.Nlink > 1 // a copy is a link, and keeps the original's name
}
