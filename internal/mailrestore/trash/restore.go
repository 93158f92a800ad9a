package trash

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
)

// restorer is a restore from the trash.
type restorer struct {
	*merge.Restore
	trash *Mount
	gone  removal
	held  bool // the current volume has a hold

	sawMail bool // among the selected entries; another restore may have taken them since
}

// Restore copies the entries at or below the path out of the trash, and removes them
// from it. It replaces only changed and unreadable messages. Of several entries with one name, it takes the newest.
// With a merge.LostFlagsError, the result is complete.
func (m *Mount) Restore(ctx context.Context, opt merge.RestoreOptions) (merge.Restored, error) {
	run, err := m.NewRestore(ctx, m.NewSequence(opt.DryRun, opt.DovecotConf), opt)
	r := &restorer{Restore: run, trash: m}
	if err != nil {
		return r.Result, err
	}
	if err := r.checkOneOwner(ctx); err != nil {
		return r.Result, err
	}
	err = m.eachSelectedTree(ctx, func(t *tree) error {
		r.gone = removal{} // the entries of an interrupted account stay in the trash
		r.Live = m.NewProbe(ctx)
		return markOutage(r.fromTrash(ctx, t))
	})
	if err == nil {
		r.Live = m.NewProbe(ctx)
		r.ReportLeftClosed()
		err = errors.Join(r.Live.Err(), r.finishAll(ctx))
	}
	if opt.To.IsSet() && len(r.Result.Existing) > 0 {
		r.Note(merge.NoteSkipped)
	}
	if err == nil && !opt.ForRollback {
		err = r.reportMdbox(ctx)
	}
	if err == nil && !opt.ForRollback { // a rollback goes on, and counts the messages at its end
		err = opt.CheckFlags(merge.CountLostFlags(r.Result.Restored))
	}
	if !opt.DryRun {
		outcome := err
		if err == nil && len(r.Result.Failed) > 0 {
			outcome = errors.New(r.Result.Failed[0].Error)
		}
		m.Record(ctx, audit.TrashRestore, opt.Period, len(r.Result.Restored), outcome, opt.Words()...)
	}
	r.Result.Notes, r.Result.Confirmed = r.Sequence.Notes, r.Sequence.Confirmed
	return r.Result, err
}

// fromTrash restores the entries of one volume. A refusal does not stop the other accounts.
func (r *restorer) fromTrash(ctx context.Context, t *tree) error {
	if r.Refused[t.Top.Path] { // this older account must not take the place of the newer one
		return nil
	}
	if t.isPartialCopy() {
		selected := r.Includes(t.Top.Deleted)
		if selected {
			r.reportPartialCopy(t.Top)
		}
		if !selected || !r.To.IsSet() { // it must not take the place of the whole account
			t.Top.Finished = true
			return nil
		}
		t.openDirectories()
	}
	if err := cmp.Or(r.CheckLeftClosed(ctx, t.Tree), r.CheckTo(ctx, t.Tree)); err != nil {
		return r.Refuse(ctx, t.Tree, err)
	}
	files, dirs := r.Selected(t.Tree)
	files, err := r.withoutRestored(ctx, t.Volume, files)
	if err != nil {
		return err
	}
	files, dbox := r.splitLiveDbox(files)
	r.putBackDbox(ctx, dbox)
	if r.noteTrashFolder(t, files); len(files)+len(dirs) == 0 {
		return r.Live.Err()
	}
	r.Sequence.NeedsSpace = r.held // otherwise each batch frees its entries
	account, o := r.To.Account(t.Top.Path), &origin{of: r, tree: t, otherNames: map[*merge.File][]*merge.File{}}
	hasMail := slices.ContainsFunc(files, (*merge.File).HoldsMail) || slices.ContainsFunc(dirs, (*merge.Dir).IsDboxMails)
	r.sawMail = r.sawMail || hasMail
	if r.DryRun || t.Volume == objstore.RootVolume || !hasMail {
		return r.RestoreTree(ctx, o, t.Tree, files, dirs, false)
	} else if !r.Live.Exists(account, ".") {
		return r.RestoreTree(ctx, o, t.Tree, files, dirs, true)
	}
	locked := false
	err = r.Store.LockAccount(ctx, account, r.Waiting, func(ctx context.Context, lock *os.File) (err error) {
		locked, r.Locks = true, []*os.File{lock}
		defer func() { r.Locks = nil }()
		if files, dirs, err = r.stillInTrash(ctx, t, files, dirs); err != nil || len(files)+len(dirs) == 0 {
			return err
		}
		return r.RestoreTree(ctx, o, t.Tree, files, dirs, false)
	})
	if !locked {
		return r.Refuse(ctx, t.Tree, err)
	}
	return err
}

// stillInTrash leaves out the entries that the lock's last owner has restored.
func (r *restorer) stillInTrash(ctx context.Context, t *tree, files []*merge.File, dirs []*merge.Dir) ([]*merge.File, []*merge.Dir, error) {
	left, err := r.trash.listed(ctx, t.Volume)
	if objstore.Gone(err) || err == nil && len(left) == 0 { // a removed account's volume may be purged by now
		t.Top.Finished = true // as in accountTree
		return nil, nil, nil
	}
	dirs = slices.DeleteFunc(dirs, func(d *merge.Dir) bool {
		return d.Volume == t.Volume && !slices.ContainsFunc(d.Entries, func(id objstore.TrashID) bool { return left[id] })
	})
	return slices.DeleteFunc(files, func(f *merge.File) bool { return !left[f.TrashID] }), dirs, err
}

// finishAll reaches the accounts whose entries an earlier restore has taken.
func (r *restorer) finishAll(ctx context.Context) error {
	if r.DryRun {
		return nil
	}
	_, accounts, err := r.trash.rootTree(ctx)
	for _, a := range accounts {
		if !r.Refused[a.top.Path] {
			err = errors.Join(err, r.Finish(ctx, r.To.Account(a.top.Path)))
		}
	}
	return err
}

// reportMdbox fails a restore that has found nothing, if the mail may have been expunged from an mdbox.
func (r *restorer) reportMdbox(ctx context.Context) error {
	result := &r.Result
	if len(result.Failed) > 0 {
		return nil
	}
	_, accounts, err := r.trash.rootTree(ctx)
	foundNothing := len(result.Restored)+result.Directories == 0 && !r.sawMail && !r.Sequence.Resumed
	asksDovecot := foundNothing && len(accounts) == 1
	i := slices.IndexFunc(accounts, func(a account) bool {
		if a.top.Removed() {
			return false
		}
		return r.HasMdbox(a.top.Path) || asksDovecot && r.UsesMdbox(ctx, a.top.Path)
	})
	if i >= 0 && foundNothing {
		r.Fail(accounts[i].top.Path, errors.New(merge.NoteMdbox))
	} else if i >= 0 {
		r.Note(merge.NoteMdbox)
	}
	return errors.Join(err, r.Live.Err())
}

// noteTrashFolder explains that the trash knows only the last folder of a message.
func (r *restorer) noteTrashFolder(t *tree, selected []*merge.File) {
	elsewhere := func(f *merge.File) bool { return r.Includes(f.Deleted) && f.WasEmptied() && !f.Within(r.Path) }
	if len(selected) == 0 && r.Live.Exists(r.Path, ".") && slices.ContainsFunc(t.Files, elsewhere) {
		r.Note(noteSeeTrash)
	}
}

const noteSeeTrash = "mail programs delete through the IMAP folder Trash, and mail was emptied from there; restore that folder's path with --to FOLDER"
