// Package rollback puts one account back to an earlier time, and keeps the mail that has arrived since.
// It orders the steps of packages trash and snapshot, and reaches the account only through a merge.Store.
// A dry run takes the same steps on a rehearsal of that store.
package rollback

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/rehearsal"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/objstore"
)

// NoteShortPlan is for a dry run, which must not let Dovecot meet a damaged file.
const NoteShortPlan = "the plan lacks the folders, flags and newer mail of dbox accounts with damaged files"

// Options configure the rollback of an account.
type Options struct {
	At           time.Time // the requested time
	AsOf         time.Time // that of the snapshot
	KeepSettings bool      // also the owners and modes
	WithoutFlags bool      // accept keywords that cannot be reverted
	SameOwner    bool      // an account that was created again belongs to the same person
	DryRun       bool
	DovecotConf  string
	Above        map[string]objstore.Attr // the earlier attributes of the selected directories above accounts, by their present paths
	Progress     func(done, total int64)
	Waiting      func(account string) // another restore has locked the account; may be nil
}

// Source does the work that needs more of a backup than its Snapshot.
type Source interface {
	// Unfinished reports whether an interrupted CopyAccount has left the account closed.
	Unfinished() bool
	// CheckDbox refuses a dbox that RollBackDbox could not take.
	CheckDbox(ctx context.Context, box snapshot.Dbox) error
	// CheckNotErased is called under the account's lock.
	CheckNotErased(ctx context.Context) error
	// EndSessions precedes the first change.
	EndSessions(ctx context.Context) error
	// CopyAccount restores an account that is missing or unfinished.
	CopyAccount(ctx context.Context) error
	// RollBackDbox follows the return of the account's files. It passes the locks on to doveadm.
	RollBackDbox(ctx context.Context, c *snapshot.Comparison, box snapshot.Dbox, files *snapshot.Merge, locks []*os.File) error
}

// Account is the rollback of one account.
type Account struct {
	Options
	Mount    *merge.Mount
	Sequence *merge.Sequence
	Snapshot *snapshot.Snapshot // located, and known to belong to the account's owner
	Source   Source

	Result Result // also after a failure

	isAsked     bool             // User has set the next two
	user        *doveadm.User    // nil unless Dovecot has named one
	userErr     error            // why Dovecot has not answered
	mailbox     *dovecot.Mailbox // of the user, or by the settings of a stopped Dovecot; nil without either
	hasReturned bool             // the trash has returned a file or a directory
	skipsDbox   bool             // in a dry run, Dovecot would meet other files than in the real one
}

// Check refuses an account that Run cannot roll back. It changes nothing, and must precede Run.
func (a *Account) Check(ctx context.Context) error {
	a.Snapshot.Rewind = &snapshot.Rewind{Since: a.AsOf, KeepOwners: a.KeepSettings, Deleted: a.deletedBefore(nil), Report: a.Result.add}
	if _, err := a.User(ctx); isRefusal(err) {
		return err
	}
	missing, err := a.isMissing(ctx)
	if err != nil || missing || a.Source.Unfinished() {
		return err
	}
	dboxes, err := a.Snapshot.CheckRewind(ctx, a.Mount)
	for _, box := range dboxes {
		if err == nil && (box.Partial || a.userErr == nil) { // wrong owners can keep Dovecot from answering
			err = a.Source.CheckDbox(ctx, box)
		}
	}
	return err
}

func isRefusal(err error) bool {
	_, is := errors.AsType[dovecot.Refusal](err)
	return is
}

// User returns nil if no running Dovecot serves the account. After a failure it asks again, because the rollback may have removed the cause.
func (a *Account) User(ctx context.Context) (*doveadm.User, error) {
	if a.isAsked && a.userErr == nil {
		return a.user, nil
	}
	a.isAsked = true
	a.user, _, a.userErr = a.Sequence.Open(ctx, a.Snapshot.Path, dovecot.RollBack)
	r := a.Snapshot.Rewind
	if a.user != nil {
		a.mailbox, r.Reader = a.user.Mailbox, &objstore.Attr{Uid: a.user.UID, Gid: a.user.GID}
	} else {
		a.mailbox = a.Sequence.StoppedMailbox(ctx, a.Snapshot.Path)
	}
	if a.mailbox != nil {
		r.Scripts, r.Format = a.mailbox.Sieve, a.mailbox.Format
	}
	return a.user, a.userErr
}

// Run returns mail from the trash first. That has the mail which arrived after the snapshot, and the
// comparison then moves the older mail to its folders.
func (a *Account) Run(ctx context.Context) error {
	defer a.Result.markReturned()
	defer a.Result.countReturnedOnce()
	if a.Source.Unfinished() {
		return a.Source.CopyAccount(ctx)
	} else if a.DryRun {
		defer a.Result.markNewPaths(a.Mount.NewProbe(ctx))
		a.Mount = rehearsal.Of(a.Mount)
	}
	live := *a.Mount
	live.Path = a.Snapshot.Path
	bin := &trash.Mount{Mount: &live}
	missing, err := a.isMissing(ctx)
	if err != nil {
		return err
	} else if err := a.readTrash(ctx, bin); err != nil {
		return err
	} else if missing {
		return a.returnRemoved(ctx, bin)
	}
	if err := a.whileLocked(ctx, a.prepare); err != nil {
		return err
	}
	if err := a.emptyBin(ctx, bin); err != nil {
		return err
	}
	return a.whileLocked(ctx, a.revert)
}

// prepare lets Dovecot open the account again, and keeps users out of the rollback's way.
func (a *Account) prepare(ctx context.Context, _ []*os.File) error {
	if !a.DryRun {
		if err := a.Source.EndSessions(ctx); err != nil {
			return fmt.Errorf("end the account's sessions: %w", err)
		}
	}
	if err := a.revertOwners(ctx); err != nil {
		return err
	}
	if err := a.Snapshot.Prepare(ctx, a.Mount); err != nil {
		return err
	}
	return a.findFlagless(ctx)
}

func (a *Account) revertOwners(ctx context.Context) error {
	if a.KeepSettings {
		return nil
	}
	changed, err := a.Snapshot.RevertOwners(ctx, a.Mount, a.Above)
	if err != nil || !changed {
		return err
	}
	a.Result.OwnersChanged, a.skipsDbox = true, a.DryRun
	if _, err := a.User(ctx); isRefusal(err) {
		return err
	}
	return nil
}

func (a *Account) isMissing(ctx context.Context) (bool, error) {
	top, err := a.Mount.InodeOf(ctx, a.Snapshot.Path)
	return top == 0, err
}

// returnRemoved takes a missing account from the trash, or else from the snapshot.
func (a *Account) returnRemoved(ctx context.Context, bin *trash.Mount) error {
	if removed, err := a.wasRemovedBefore(ctx, bin); err != nil || removed {
		return err
	}
	if err := a.emptyBin(ctx, bin); err != nil && !errors.Is(err, objstore.NotFound) {
		return err
	}
	if missing, err := a.isMissing(ctx); err != nil {
		return err
	} else if missing {
		a.reportTrashGap("the trash no longer has the account")
		return a.Source.CopyAccount(ctx)
	}
	s := a.Snapshot
	err := s.LocateAt(ctx, a.Mount, s.Path)
	s.Moved, a.skipsDbox = false, a.DryRun
	if err != nil {
		return err
	} else if s.Foreign && !a.SameOwner {
		return mailmerge.ErrOtherOwner
	}
	return a.whileLocked(ctx, func(ctx context.Context, locks []*os.File) error {
		if err := a.prepare(ctx, locks); err != nil {
			return err
		}
		return a.revert(ctx, locks)
	})
}

func (a *Account) whileLocked(ctx context.Context, fn func(context.Context, []*os.File) error) error {
	return a.Snapshot.WhileLocked(ctx, a.Mount, a.Snapshot.Path, a.Waiting, func(ctx context.Context, lock *os.File) error {
		if err := a.Source.CheckNotErased(ctx); err != nil {
			return err
		}
		return fn(ctx, []*os.File{lock})
	})
}

// revert makes the account equal to the snapshot, apart from its newer mail.
func (a *Account) revert(ctx context.Context, locks []*os.File) error {
	s := a.Snapshot
	if a.Source.Unfinished() { // since Run has looked
		return lockfile.ErrChanged
	} else if err := a.checkRecords(ctx); err != nil {
		return err
	}
	if len(a.Result.FromTrash) > 0 {
		if err := s.DropReturnedCopies(ctx, a.Mount); err != nil {
			return err
		}
	}
	c, err := s.Compare(ctx, a.Mount)
	if err != nil {
		return err
	}
	if err := a.revertBefore(ctx, c); err != nil {
		return err
	}
	files, err := c.PlanMerge(ctx, a.Sequence, merge.RestoreOptions{SameOwner: a.SameOwner, KeepDeleted: true, Progress: a.Progress, Locks: locks})
	if err != nil {
		return err
	}
	a.Result.Compared = c
	a.Result.FromSnapshot, err = files.Run(ctx, nil) // first, because a dbox may need attachments in the account
	if err != nil {
		return err
	}
	if err := a.revertDboxes(ctx, c, files, locks); err != nil {
		return err
	}
	if err := a.revertAfter(ctx, c, files); err != nil {
		return err
	}
	if s.Foreign {
		if err := a.Mount.Continue(ctx, s.Path, s.Owner); err != nil {
			return err
		}
	}
	return files.Finish(ctx)
}

// revertBefore precedes the additions, so that no mail enters a folder with an intruder's rights.
func (a *Account) revertBefore(ctx context.Context, c *snapshot.Comparison) error {
	if !a.KeepSettings {
		if a.hasReturned {
			if err := c.RevertReturnedOwners(ctx); err != nil {
				return err
			}
		}
		if err := c.RevertSettings(ctx); err != nil {
			return err
		}
	}
	repaired, err := c.RepairSdbox(ctx) // those from the trash
	if err != nil {
		return err
	}
	a.skipsDbox = a.skipsDbox || repaired && a.DryRun
	return c.ReportRenamedSdbox(ctx)
}

func (a *Account) revertDboxes(ctx context.Context, c *snapshot.Comparison, files *snapshot.Merge, locks []*os.File) error {
	if len(c.Dboxes) > 0 && a.skipsDbox {
		a.Sequence.Note(NoteShortPlan)
		a.Result.LeftInTrash = slices.DeleteFunc(a.Result.LeftInTrash, merge.Item.IsDisplacedSdbox) // Dovecot would import them
		return nil
	} else if a.DryRun {
		a.Result.planReturnedDboxMail(c)
	}
	for _, box := range c.Dboxes {
		if err := a.Source.RollBackDbox(ctx, c, box, files, locks); err != nil {
			return err
		}
	}
	return nil
}

// revertAfter follows the additions. A replaced message has the folder and the flags of its bad copy until then.
func (a *Account) revertAfter(ctx context.Context, c *snapshot.Comparison, files *snapshot.Merge) error {
	err := files.Resubscribe(ctx)
	if err == nil && c.Missing() > 0 {
		c, err = a.Snapshot.Compare(ctx, a.Mount)
	}
	if err != nil {
		return err
	}
	err = errors.Join(c.ReportLeft(), c.RevertMessages(ctx), c.ReportArrivals(ctx), c.ReportTwins(ctx))
	if !a.WithoutFlags {
		err = errors.Join(err, c.ReportFullKeywords(ctx))
	}
	stray, unlisted := c.StrayDirs()
	a.Result.nameUnseen(a.Snapshot.Path, a.mailbox, stray)
	return errors.Join(err, unlisted)
}
