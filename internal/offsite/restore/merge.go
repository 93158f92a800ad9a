package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailserver/sessions"
	"pillarbox/internal/offsite/export"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/quota"
)

// MergeTarget is live mail that gets its missing messages back.
type MergeTarget struct {
	Mount        *merge.Mount // its path is a folder, an account or a directory above the accounts
	Folder       merge.Folder // the zero value restores each message in place
	AllFiles     bool
	WithoutFlags bool // see merge.RestoreOptions
	SameOwner    bool // an account that was created again belongs to the same person
	DryRun       bool
	Repeats      bool // an earlier run of the command has warned of its choice of a backup
	DovecotConf  string
	OwnBackup    time.Time // that this command has written, if any
	Rollback     *Rollback // may be nil

	// Only, unless nil, selects the messages for an existing account by MissingMessage.Key.
	Only func(key string) bool
}

// merger is one run of a merge.
type merger struct {
	*MergeTarget
	r       *driver
	seq     *merge.Sequence
	report  *Merged
	created map[string]bool // directories above the accounts

	locator
	isNew   bool // nothing had the path when the merge began
	found   bool // the source has an account for the path
	suspect bool // see merge.Mount.MayHaveDamage

	// These are for a rollback.
	above     map[string]objstore.Attr // see rollback.Options
	processes *sessions.Table
	outside   outside
}

func (r *driver) merge(ctx context.Context, s *source) error {
	m := &merger{MergeTarget: r.opt.Merge, r: r, report: newMerged(), created: map[string]bool{}, above: map[string]objstore.Attr{}, processes: new(sessions.Table)}
	_, err := os.Lstat(m.Mount.Path)
	m.mount, m.isNew, m.suspect = m.Mount, errors.Is(err, fs.ErrNotExist), m.Mount.MayHaveDamage(ctx)
	entries, err := m.entries(ctx, s)
	if err != nil {
		return err
	}
	r.result.Merged, m.seq = m.report, m.Mount.NewSequence(m.DryRun, m.DovecotConf)
	m.seq.NeedsSpace = s.about.Map.Data().Outside == nil
	defer m.report.finish(m.seq)
	inTurn, independent := m.split(s, entries)
	if err = m.mergeAll(ctx, s, inTurn, func() {}); err == nil && len(independent) > 0 {
		err = m.mergeInParallel(ctx, s, independent)
	}
	if err == nil && m.Rollback != nil {
		err = m.rollBackOutside(ctx, s)
	}
	if err == nil && !m.found && m.Mount.Path != m.Mount.Root() {
		err = m.notFound()
	}
	m.report.FlagsErr = m.options().CheckFlags(m.report.LostFlags)
	if outcome := cmp.Or(err, m.report.Err()); !m.DryRun && m.Rollback != nil {
		m.Mount.Record(ctx, audit.Rollback, merge.Period{}, m.report.files(), outcome, m.sourceWords()...)
	} else if !m.DryRun {
		m.Mount.RecordMerge(ctx, m.options(), m.sourceWords(), m.report.files(), outcome)
	}
	return err
}

// mergeAll calls done after each entry.
func (m *merger) mergeAll(ctx context.Context, s *source, entries []rootEntry, done func()) error {
	return m.r.eachEntry(ctx, s, entries, func(rd *reader, e rootEntry) error {
		defer done()
		path, err := m.unlessErased(ctx, rd, e, func() (string, error) { return m.entry(ctx, rd, e) })
		if err == nil || ctx.Err() != nil || mountpoint.Within(m.Mount.Path, path) {
			return cmp.Or(context.Cause(ctx), err)
		}
		m.report.fail(path, err) // the other accounts do not depend on it
		return nil
	})
}

func (m *merger) options() merge.RestoreOptions {
	return merge.RestoreOptions{To: m.Folder, AllFiles: m.AllFiles, SameOwner: m.SameOwner, WithoutFlags: m.WithoutFlags, DryRun: m.DryRun, Progress: m.r.opt.Progress}
}

// sourceWords tells the audit log whose mail was read, and of which time.
func (m *merger) sourceWords() []string {
	words := []string{"--from=" + m.r.opt.From}
	if at := cmp.Or(m.r.result.AsOf, m.r.opt.At); !at.IsZero() {
		words = append(words, "--at="+at.UTC().Format(time.RFC3339Nano))
	}
	if m.r.opt.Account != "" {
		words = append(words, "--account="+m.r.opt.Account)
	}
	return words
}

func (m *merger) entries(ctx context.Context, s *source) ([]rootEntry, error) {
	if m.r.opt.Account == "" {
		entries, err := m.r.entriesFor(ctx, s, m.Mount)
		if errors.Is(err, errNoSuchPath) {
			err = m.notFound()
		}
		return entries, err
	}
	if !isAccount(m.Mount.Path) || m.Mount.Path == m.Mount.Root() {
		return nil, fault.Usage.Errorf("with --account, %q must be an existing account", m.Mount.Path)
	}
	account, err := m.r.findAccount(ctx, s)
	account.place = m.Mount.Path
	if err == nil && filepath.Join(m.Mount.Root(), account.path) != m.Mount.Path {
		err = m.checkOneOwner(ctx, s, account)
	}
	return []rootEntry{account}, err
}

func (m *merger) notFound() error {
	return fmt.Errorf("%q %w; check the name, or find a backup that has it with 'pillarbox backup ls PATH'", m.Mount.Path, errNoSuchPath)
}

// entry restores a name of the root volume, and returns its live path.
func (m *merger) entry(ctx context.Context, rd *reader, e rootEntry) (path string, err error) {
	var s *snapshot.Snapshot
	if path = e.place; e.ino.IsVolumeRoot() {
		if s, err = m.snapshot(ctx, rd, e); err != nil || s == nil {
			return path, err
		}
		path = s.Path
	}
	m.found = m.found || s != nil || mountpoint.Within(path, m.Mount.Path)
	if parent, err := mountpoint.Resolve(filepath.Dir(path)); err != nil || parent != filepath.Dir(path) {
		return path, cmp.Or(err, fmt.Errorf("%q is a symbolic link now", filepath.Dir(path)))
	}
	_, err = os.Lstat(path)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case err != nil && !missing:
		return path, err
	case s != nil:
		if m.Rollback != nil {
			err = m.rollBack(ctx, rd, e, s)
		} else {
			err = m.lockedAccount(ctx, rd, e, s, missing)
		}
		if err != nil {
			return path, err
		}
		failed, err := m.seq.Finish(ctx, m.Folder.Account(path))
		m.report.failAll(failed)
		return path, err
	case missing && m.Folder.IsSet():
		return path, nil
	case missing:
		return path, m.aboveAccounts(ctx, rd, e.ino, path)
	case m.Rollback != nil && mountpoint.Within(path, m.Mount.Path):
		m.above[path], err = rd.fs.GetAttr(ctx, e.ino)
	}
	return path, err
}

// aboveAccounts restores a missing domain, or a file such as an alias link.
func (m *merger) aboveAccounts(ctx context.Context, rd *reader, ino objstore.Ino, path string) error {
	a, err := rd.fs.GetAttr(ctx, ino)
	file := File{Path: path, Size: a.Size}
	switch {
	case err != nil:
		return err
	case a.IsDir():
		m.report.Directories++
		if m.created[path] = true; m.DryRun {
			return nil
		}
		if err = export.Domain(ctx, rd.fs, ino, path); errors.Is(err, fs.ErrExist) {
			err = fmt.Errorf("another program has created %q meanwhile; repeat the command", path)
		}
		return err
	case maildir.IsMessagePath(path) && !m.created[filepath.Dir(path)]:
		return errors.New("mail outside an account cannot be merged; restore the store into a new directory with --data")
	case !m.AllFiles && !m.created[filepath.Dir(path)] && path != m.Mount.Path:
		m.report.Other = append(m.report.Other, file)
		return nil
	case !m.DryRun:
		if err := rd.fetch(ctx, []objstore.Ino{ino}); err != nil {
			return err
		}
		if copied, err := export.File(ctx, rd.fs, ino, path); err != nil || m.noteDamage(copied.Damaged...) {
			return err
		}
	}
	m.report.Files = append(m.report.Files, file)
	return nil
}

// noteDamage records the files that a copy lacks, and reports whether there are any.
func (m *merger) noteDamage(damaged ...string) bool {
	for _, path := range damaged {
		if len(path) > mailmerge.MaxPath-objstore.MaxName {
			m.report.fail(path, syscall.ENAMETOOLONG)
			continue
		}
		m.report.fail(path, mailmerge.ErrDamaged)
		m.r.result.LostFiles++
	}
	return len(damaged) > 0
}

// lockedAccount locks a live account. The copy of a whole account takes the lock by itself.
func (m *merger) lockedAccount(ctx context.Context, rd *reader, e rootEntry, s *snapshot.Snapshot, missing bool) error {
	if m.DryRun || missing || rd.target(e.ino, s.Path).Unfinished() {
		return m.account(ctx, rd, e, s, missing)
	}
	return s.WhileLocked(ctx, m.Mount, m.Folder.Account(s.Path), m.r.waiting, func(ctx context.Context, lock *os.File) error {
		return m.account(ctx, rd, e, s, missing, lock)
	})
}

// doubtAbout returns the reason for which no mail may be added to a snapshot's account, or nil.
func (m *merger) doubtAbout(s *snapshot.Snapshot) error {
	switch chosen := s.Moved || m.Folder.Account(s.Path) != s.Path; {
	case chosen:
	case s.Foreign && !m.SameOwner && s.RenamedTo != "":
		return fmt.Errorf("the earlier account is now %q, so restore that path; %w", s.RenamedTo, mailmerge.ErrOtherOwner)
	case s.Foreign && !m.SameOwner:
		return mailmerge.ErrOtherOwner
	case !s.Foreign && s.RenamedTo != "" && !m.wantsSecond(s):
		return fmt.Errorf("the account was renamed to %q; restore that path", s.RenamedTo)
	}
	return nil
}

// wantsSecond reports whether the admin has asked to restore the earlier path of this very account.
func (m *merger) wantsSecond(s *snapshot.Snapshot) bool {
	return m.isNew && m.Rollback == nil && mountpoint.Within(m.Mount.Path, s.Path)
}

// open refuses a snapshot that cannot be restored, and prepares any other for its comparison.
func (m *merger) open(ctx context.Context, rd *reader, e rootEntry, s *snapshot.Snapshot) (err error) {
	m.r.step("comparing " + e.path)
	if err := rd.checkRestorable(ctx, e); err != nil {
		return err
	}
	if s.Above, err = rd.above(ctx, e.ino); err != nil {
		return err
	}
	s.Suspect, s.Fetch = m.suspect, func(ctx context.Context, files []objstore.Ino) error {
		m.r.step("reading large bodies for " + e.path)
		defer m.r.step("restoring " + e.path)
		return rd.fetch(ctx, files)
	}
	return nil
}

// account passes the locks on to doveadm.
func (m *merger) account(ctx context.Context, rd *reader, e rootEntry, s *snapshot.Snapshot, missing bool, locks ...*os.File) error {
	if err := m.open(ctx, rd, e, s); err != nil {
		return err
	}
	c, err := s.Compare(ctx, m.Mount)
	if errors.Is(err, snapshot.ErrNotInSnapshot) {
		return m.notFound()
	} else if err != nil {
		return err
	}
	switch unfinished, locked := rd.target(e.ino, s.Path).Unfinished(), len(locks) > 0; {
	case unfinished && !locked:
		return m.wholeAccount(ctx, rd, s, c)
	case unfinished, !locked && !missing && !m.DryRun: // since lockedAccount
		return lockfile.ErrChanged
	}
	doubt := m.doubtAbout(s)
	switch {
	case missing && doubt == nil:
		return m.wholeAccount(ctx, rd, s, c)
	case missing:
		return doubt
	}
	// In doubt, only an account that lacks nothing passes, as one does after its restore.
	opt := m.options()
	opt.Locks = locks
	if m.Only != nil {
		opt.Only = func(f *merge.File) bool { return m.Only(f.Key()) }
	}
	files, err := c.PlanMerge(ctx, m.seq, opt)
	if err != nil {
		return err
	}
	restored, err := files.Run(ctx, doubt) // first, because a dbox may need attachments in the account
	m.report.add(c, restored)
	m.report.LostFlags += merge.CountLostFlags(restored.Restored)
	m.r.result.LostFiles += s.Damaged()
	for _, box := range c.Dboxes {
		if err == nil {
			err = (&dboxMerge{merger: m, box: box, snapshot: s, files: files, selected: c.Path, doubt: doubt, locks: locks}).run(ctx, rd)
		}
	}
	if err != nil || doubt != nil {
		return err
	}
	if s.Foreign && m.SameOwner && !m.DryRun && m.Folder.Account(s.Path) == s.Path {
		if err := m.Mount.Continue(ctx, s.Path, s.Owner); err != nil {
			return err
		}
	}
	return files.Finish(ctx)
}

// wholeAccount copies an account that has no live mail, with all its files and its quota.
func (m *merger) wholeAccount(ctx context.Context, rd *reader, s *snapshot.Snapshot, c *snapshot.Comparison) error {
	if s.RenamedTo != "" {
		m.r.opt.Log.Warn("the account was renamed, so restoring its old path creates a second account; to merge the mail, restore the new path", "old", s.Path, "new", s.RenamedTo)
	}
	if m.Folder.IsSet() {
		return fault.Usage.Errorf("the account %q is missing or partly restored; restore that path, without --to", s.Path)
	} else if !mountpoint.Within(s.Path, m.Mount.Path) {
		return fault.Usage.Errorf("the account %q is missing or partly restored; give that path to restore the whole account", s.Path)
	}
	if err := mailmerge.RefuseBucket(ctx, s, s.Top.Volume(), s.Path); err != nil {
		return err
	}
	size, mail := c.Whole()
	need := size
	if rd.target(s.Top, s.Path).Interrupted() { // the first run has checked the whole, and a part counts as used by now
		need = quota.Amount{Files: 1}
	}
	return m.seq.Run(ctx, s.Path, nil, merge.Steps{
		Need:  need,
		Check: func(ctx context.Context) error { return c.CheckWhole(ctx, m.seq) },
		Apply: func(ctx context.Context) error {
			copied, err := m.copyAccount(ctx, rd, s, c)
			if err != nil {
				if rd.target(s.Top, s.Path).Interrupted() {
					m.r.opt.Log.Warn("the account stays closed, and its new mail is deferred, until you repeat the command", "account", s.Path)
				}
				return err
			}
			m.noteDamage(copied.Damaged...)
			mail = slices.DeleteFunc(mail, func(path string) bool { return slices.Contains(copied.Damaged, path) })
			m.report.Accounts = append(m.report.Accounts, WholeAccount{Path: s.Path, Messages: c.Messages(), Files: int(copied.Files)})
			m.report.Bytes += size.Bytes
			return nil
		},
		Confirm: func(ctx context.Context) error {
			failed := m.seq.Confirm(ctx, s.Path, mail)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			m.report.failAll(failed)
			return nil
		},
	})
}

// copyAccount gives each file its name only after it has read all of it. A dry run only reads the mail.
func (m *merger) copyAccount(ctx context.Context, rd *reader, s *snapshot.Snapshot, c *snapshot.Comparison) (*export.Report, error) {
	if m.DryRun {
		m.seq.Note(merge.NoteClosed)
		damaged, err := c.DamagedMail(ctx)
		return &export.Report{Damaged: damaged}, err
	}
	err := os.Mkdir(s.Path, export.ClosedMode)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if refusal := s.CheckEncryption(ctx, m.Mount, s.Path); refusal != nil && err == nil {
		return nil, errors.Join(refusal, os.Remove(s.Path))
	} else if refusal != nil {
		return nil, refusal
	}
	to := rd.target(s.Top, s.Path)
	copied, unskipped, err := rd.exportLive(ctx, to, export.Options{Quota: true, Above: s.Above, Copied: func() error { return m.seq.Adding(ctx, s.Path) }}, m.DovecotConf)
	if unskipped != nil {
		m.report.fail(s.Path, unskipped)
	}
	switch {
	case !errors.Is(err, export.ErrNotEmpty):
		return copied, err
	case to.Unfinished():
		return nil, fmt.Errorf("the lost account %q has files from another restore or a rescue; repeat that command", s.Path)
	}
	return nil, fmt.Errorf("%q: %w", s.Path, lockfile.ErrChanged)
}
