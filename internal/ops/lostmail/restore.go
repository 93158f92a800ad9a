package lostmail

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/offsite/restore"
	"pillarbox/objstore"
)

// MaxFailures is how many failures an Outcome lists.
const MaxFailures = 20

// Options are the choices for a restore. See merge.RestoreOptions.
type Options struct {
	To                      merge.Folder
	SameOwner, WithoutFlags bool
}

// Failure is a file, a folder or an account that has not returned.
type Failure struct {
	Path  string `json:"path"`
	Error string `json:"error"`
}

// Outcome describes a restore, also one that has failed. It counts files.
type Outcome struct {
	Restored  int       `json:"restored"`
	Existing  int       `json:"existing"` // skipped, because the account has them
	Failed    int       `json:"failed"`
	LostFlags int       `json:"lost_flags"` // restored, perhaps without flags or keywords, and not accepted as such
	Failures  []Failure `json:"failures"`   // the first ones
	Notes     []string  `json:"notes"`

	// These say which option would overcome a failure.
	NeedsSameOwner    bool `json:"needs_same_owner"`
	NeedsWithoutFlags bool `json:"needs_without_flags"`
}

// ErrIncomplete marks the error of a restore that has run to its end. The Outcome has the details.
var ErrIncomplete = errors.New("the restore is incomplete")

func (o *Outcome) fail(path, cause string) {
	o.Failed++
	o.NeedsSameOwner = o.NeedsSameOwner || strings.Contains(cause, mailmerge.ErrOtherOwner.Error())
	o.NeedsWithoutFlags = o.NeedsWithoutFlags || strings.Contains(cause, merge.ErrUnnamedKeywords.Error())
	if len(o.Failures) < MaxFailures {
		o.Failures = append(o.Failures, Failure{path, cause})
	}
}

func (o *Outcome) note(notes ...string) {
	for _, text := range notes {
		if !slices.Contains(o.Notes, text) {
			o.Notes = append(o.Notes, text)
		}
	}
}

// noteOtherFiles names the first files that a restore left out because they are not mail.
func (o *Outcome) noteOtherFiles(files []merge.Item) {
	var names []string
	for _, it := range files[:min(len(files), MaxFailures)] {
		names = append(names, terminal.Quote(it.Name))
	}
	if len(files) > 0 {
		o.note(fmt.Sprintf("files that are not mail stay in the trash (%d), including %s; restore each by itself", len(files), strings.Join(names, ", ")))
	}
}

// absorb moves those errors into the outcome after which a restore continues.
func (o *Outcome) absorb(path string, err error) error {
	if lost, is := errors.AsType[merge.LostFlagsError](err); is {
		o.LostFlags += int(lost)
		return nil
	}
	if errors.Is(err, mailmerge.ErrOtherOwner) || errors.Is(err, merge.ErrUnnamedKeywords) {
		o.fail(path, terminal.OneLine(err))
		return nil
	}
	return err
}

// finish returns nil only if everything has returned as it was.
func (o *Outcome) finish(err error) (Outcome, error) {
	switch {
	case err != nil:
	case o.Failed > 0:
		err = fmt.Errorf("%w: %s not be restored", ErrIncomplete, plural.Count(o.Failed, "file could", "files could"))
	case o.LostFlags > 0:
		err = fmt.Errorf("%w: %s lack flags or keywords", ErrIncomplete, plural.Count(o.LostFlags, "message may", "messages may"))
	}
	return *o, err
}

// TrashPart selects files in the trash, at or below the path of Account.Trash.
type TrashPart struct {
	merge.Period
	Shallow bool
}

// RestoreTrash restores a part of the trash.
func (a Account) RestoreTrash(ctx context.Context, part TrashPart, opt Options) (Outcome, error) {
	o := new(Outcome)
	return o.finish(a.fromTrash(ctx, merge.RestoreOptions{Period: part.Period, Shallow: part.Shallow}, opt, o))
}

func (a Account) fromTrash(ctx context.Context, selected merge.RestoreOptions, opt Options, o *Outcome) error {
	selected.To, selected.SameOwner, selected.WithoutFlags = opt.To, opt.SameOwner, opt.WithoutFlags
	selected.DovecotConf, selected.Progress = a.DovecotConf, a.Progress
	r, err := a.Trash.Restore(ctx, selected)
	o.Restored, o.Existing = o.Restored+len(r.Restored), o.Existing+len(r.Existing)
	for _, it := range r.Failed {
		o.fail(it.Path, it.Error)
	}
	o.note(r.Notes...)
	o.noteOtherFiles(r.Other)
	return o.absorb(a.Trash.Path, err)
}

func (a Account) fromBackup(ctx context.Context, source restore.Options, only func(key string) bool, opt Options, o *Outcome) error {
	source.Merge = &restore.MergeTarget{
		Mount: a.Trash.Mount, Folder: opt.To, SameOwner: opt.SameOwner, WithoutFlags: opt.WithoutFlags, DovecotConf: a.DovecotConf, Only: only,
	}
	r, err := restore.Run(ctx, source)
	if r.Merged == nil {
		return o.absorb(a.Trash.Path, err)
	}
	o.Restored += len(r.Merged.Messages)
	for _, whole := range r.Merged.Accounts {
		o.Restored += whole.Files
	}
	for _, f := range r.Merged.Failed {
		o.fail(f.Path, f.Error)
	}
	o.note(r.Merged.Notes...)
	if r.Incomplete() && len(r.Merged.Failed) == 0 {
		o.fail(a.Trash.Path, "the backup lacks the contents of some files")
	}
	return o.absorb(a.Trash.Path, cmp.Or(err, r.Merged.FlagsErr))
}

// Restore returns messages that Search has found, each from the trash or from its backup.
func (a Account) Restore(ctx context.Context, messages []Message, opt Options) (Outcome, error) {
	inTrash, byBackup := map[objstore.TrashID]Message{}, map[time.Time]map[string]bool{}
	for _, m := range messages {
		if m.Backup.IsZero() {
			inTrash[m.entry] = m
			continue
		}
		if byBackup[m.Backup] == nil {
			byBackup[m.Backup] = map[string]bool{}
		}
		byBackup[m.Backup][m.key] = true
	}
	o := new(Outcome)
	if err := a.restoreEntries(ctx, inTrash, opt, o); err != nil || len(byBackup) == 0 {
		return o.finish(err)
	}
	return o.finish(a.restoreKeys(ctx, byBackup, opt, o))
}

func (a Account) restoreEntries(ctx context.Context, wanted map[objstore.TrashID]Message, opt Options, o *Outcome) error {
	if len(wanted) == 0 {
		return nil
	}
	gone := maps.Clone(wanted)
	err := a.fromTrash(ctx, merge.RestoreOptions{Only: func(f *merge.File) bool {
		delete(gone, f.TrashID)
		_, isWanted := wanted[f.TrashID]
		return isWanted
	}}, opt, o)
	if len(gone) == 0 || err != nil || o.Failed > 0 {
		return err
	}
	present, err := a.countPresent(ctx, slices.Collect(maps.Values(gone)))
	if err != nil {
		return err
	}
	o.Existing += present
	if lacking := len(gone) - present; lacking > 0 {
		o.fail(a.Trash.Path, plural.Count(lacking, "message has", "messages have")+" left the trash since the search, and cannot be found in the account; search again")
		o.Failed = lacking
	}
	return nil
}

// countPresent counts the messages that the account has in any folder, as after an earlier restore.
func (a Account) countPresent(ctx context.Context, messages []Message) (n int, _ error) {
	listing, err := mailmerge.ListAccount(ctx, a.Trash.Store, a.Trash.Path)
	if err != nil {
		return 0, err
	}
	names := map[uint64]map[string]bool{} // by size
	for _, m := range messages {
		names[m.Size] = map[string]bool{}
	}
	for _, live := range listing.Messages {
		if names[live.Attr.Size] == nil {
			continue
		}
		name := mailmerge.Identity(filepath.Base(live.Path))
		if maildir.IsDboxFile(live.Path) {
			guid, err := trash.SdboxGUID(ctx, mailmerge.File{From: a.Trash.Contents, Attr: live.Attr})
			if err != nil && !objstore.Gone(err) {
				return 0, err
			}
			name = mailmerge.Identity(doveadm.Row{GUID: guid}.IndexGUID())
		}
		names[live.Attr.Size][name] = true
	}
	for _, m := range messages {
		if names[m.Size][mailmerge.Identity(filepath.Base(m.key))] {
			n++
		}
	}
	return n, nil
}

func (a Account) restoreKeys(ctx context.Context, byBackup map[time.Time]map[string]bool, opt Options, o *Outcome) error {
	if exists, err := a.exists(ctx); err != nil || !exists {
		return cmp.Or(err, objstore.NotFound.Errorf("the account does not exist; restore the whole account first, and search again"))
	}
	backups, source, err := a.openBackups(ctx)
	if err != nil || backups == nil {
		return cmp.Or(err, objstore.NotFound.Errorf(noBackups))
	}
	for _, t := range slices.Backward(slices.SortedFunc(maps.Keys(byBackup), time.Time.Compare)) {
		if err := a.checkBackup(ctx, backups, t); err != nil {
			return err
		}
		before, wanted := *o, byBackup[t]
		source.At = t
		if err := a.fromBackup(ctx, source, func(key string) bool { return wanted[key] }, opt, o); err != nil {
			return err
		}
		if skipped := len(wanted) - (o.Restored - before.Restored); o.Failed == before.Failed && skipped > 0 {
			if err := checkNoneMissing(ctx, backups, t, wanted, opt); err != nil {
				return err
			}
			o.Existing += skipped
		}
	}
	return nil
}

// checkNoneMissing fails if the account still lacks a wanted message. Its key changes when its folder is renamed.
func checkNoneMissing(ctx context.Context, backups *restore.MissingMail, t time.Time, wanted map[string]bool, opt Options) error {
	names, isMissing := map[string]bool{}, false
	for key := range wanted {
		names[filepath.Base(key)] = true
	}
	_, err := backups.In(ctx, t, restore.MissingQuery{SameOwner: opt.SameOwner, Wants: func(key string) bool {
		isMissing = isMissing || names[filepath.Base(key)]
		return false
	}})
	if err == nil && isMissing {
		return errors.New("some messages have not returned, because the account has changed since the search; search again")
	}
	return err
}

// checkBackup fails if a backup of the search is gone, or no longer stands for this account.
func (a Account) checkBackup(ctx context.Context, backups *restore.MissingMail, t time.Time) error {
	if slices.ContainsFunc(backups.Times, t.Equal) {
		if missing, err := backups.In(ctx, t, wantsNothing()); err != nil || missing.Exists {
			return err
		}
	}
	return objstore.NotFound.Errorf("the backup of %s no longer has this account; search again", t.UTC().Format(time.RFC3339))
}

func wantsNothing() restore.MissingQuery {
	return restore.MissingQuery{Wants: func(string) bool { return false }}
}

// RestoreAll restores the whole trash of the account. If that does not have a removed account, it takes the newest backup that does.
// It also completes such a restore from a backup after an interruption.
func (a Account) RestoreAll(ctx context.Context, opt Options) (Outcome, error) {
	o := new(Outcome)
	live := a.Trash.NewProbe(ctx)
	if isUnfinished := live.IsClosedByBackup(a.Trash.Path); live.Err() != nil {
		return o.finish(live.Err())
	} else if isUnfinished {
		return o.finish(a.restoreAccount(ctx, opt, o))
	}
	err := a.fromTrash(ctx, merge.RestoreOptions{}, opt, o)
	hasFailed := err != nil && !errors.Is(err, objstore.NotFound)
	if hasFailed || o.Failed > 0 {
		return o.finish(err)
	}
	if exists, err := a.exists(ctx); err != nil || exists {
		return o.finish(err)
	}
	return o.finish(a.restoreAccount(ctx, opt, o))
}

func (a Account) restoreAccount(ctx context.Context, opt Options, o *Outcome) error {
	backups, source, err := a.openBackups(ctx)
	if err != nil || backups == nil {
		return cmp.Or(err, objstore.NotFound.Errorf("the trash does not have the account, and "+noBackups))
	}
	for _, t := range slices.Backward(backups.Times) {
		switch missing, err := backups.In(ctx, t, wantsNothing()); {
		case err != nil:
			return err
		case missing.Exists:
			source.At = t
			o.note("the account is from the backup of " + t.UTC().Format(time.RFC3339))
			return a.fromBackup(ctx, source, nil, opt, o)
		case missing.RenamedTo != "":
			return objstore.Exist.Errorf("the account was renamed to %q", missing.RenamedTo)
		}
	}
	return objstore.NotFound.Errorf("neither the trash nor a backup has the account; check its name")
}
