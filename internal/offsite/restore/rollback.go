package restore

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// Rollback makes a merge also revert the folders, flags and settings of whole accounts. Options.At is the requested time.
type Rollback struct{ KeepSettings bool }

// noteShortPlan is for a dry run, which must not let Dovecot meet a damaged file.
const noteShortPlan = "the plan lacks the folders, flags and newer mail of dbox accounts with damaged files"

// deletion identifies a message in the trash.
type deletion struct {
	ino  objstore.Ino
	name string
}

// rollBack returns mail from the trash first. That has the mail which arrived after the snapshot, and the
// comparison then moves the older mail to its folders.
func (m *merger) rollBack(ctx context.Context, rd *reader, e rootEntry, s *snapshot.Snapshot) error {
	if !mountpoint.Within(s.Path, m.Mount.Path) {
		return fault.Usage.Errorf("%q lies inside the account %q; give an account or a domain", m.Mount.Path, s.Path)
	} else if doubt := m.doubtAbout(s); doubt != nil {
		return doubt
	}
	_, _, err := m.seq.Open(ctx, s.Path, dovecot.RollBack) // the confirmation reports a Dovecot that fails
	if refusal, is := errors.AsType[dovecot.Refusal](err); is {
		return refusal
	}
	live := *m.Mount
	live.Path = s.Path
	bin := &trash.Mount{Mount: &live}
	missing := !merge.Exists(s.Path, ".")
	if missing {
		if removed, err := m.wasRemovedBefore(ctx, bin, s); err != nil || removed {
			return err
		}
	}
	entries, err := bin.Entries(ctx, s.Top.Volume())
	if err != nil && !objstore.Gone(err) {
		return err
	}
	s.Rewind = &snapshot.Rewind{DryRun: m.DryRun, Deleted: m.deletedBefore(entries), Report: m.report.change}
	s.Rewind.Trash = slices.DeleteFunc(entries, func(e objstore.TrashEntry) bool { return e.Deleted < m.r.result.AsOf.UnixNano() })
	if !missing {
		if err := m.whileLocked(ctx, s, func(ctx context.Context) error { return s.Prepare(ctx, m.Mount) }); err != nil {
			return err
		}
	}
	if m.fromTrash, err = m.emptyBin(ctx, bin, s.Rewind.Mdboxes, missing); missing || !m.DryRun { // otherwise see revertBefore
		m.report.addMessages(m.fromTrash)
	}
	if err != nil {
		return err
	}
	if missing && m.DryRun && len(m.fromTrash) > 0 {
		return nil
	} else if missing && merge.Exists(s.Path, ".") {
		if err := s.LocateAt(ctx, m.Mount, s.Path); err != nil {
			return err
		}
		s.Moved, missing = false, false
	}
	if !missing && !m.DryRun && len(m.fromTrash) > 0 {
		if err := m.whileLocked(ctx, s, func(ctx context.Context) error { return s.DropReturnedCopies(ctx, m.Mount) }); err != nil {
			return err
		}
	}
	return m.lockedAccount(ctx, rd, e, s, missing)
}

func (m *merger) whileLocked(ctx context.Context, s *snapshot.Snapshot, fn func(context.Context) error) error {
	if m.DryRun {
		return fn(ctx)
	}
	return m.Mount.WithAccountLock(ctx, s.Path, m.r.waiting, func(ctx context.Context, _ *os.File) error { return fn(ctx) })
}

// wasRemovedBefore reports whether the trash shows that an account was gone at the requested time.
func (m *merger) wasRemovedBefore(ctx context.Context, bin *trash.Mount, s *snapshot.Snapshot) (bool, error) {
	entries, err := bin.Entries(ctx, objstore.RootVolume)
	return slices.ContainsFunc(entries, func(e objstore.TrashEntry) bool { return e.Ino == s.Top && e.Deleted < m.r.opt.At.UnixNano() }), err
}

// deletedBefore returns snapshot.Rewind.Deleted. Entries are sorted by time.
func (m *merger) deletedBefore(entries []objstore.TrashEntry) func(objstore.Ino, string) bool {
	early := map[deletion]bool{}
	for _, e := range entries {
		at := time.Unix(0, e.Deleted)
		early[deletion{e.Ino, mailmerge.Identity(e.Name)}] = at.After(m.r.result.AsOf) && at.Before(m.r.opt.At)
	}
	return func(ino objstore.Ino, name string) bool { return early[deletion{ino, mailmerge.Identity(name)}] }
}

// emptyBin returns the mail that was deleted since the requested time. The files of an mdbox would not fit its live indexes.
func (m *merger) emptyBin(ctx context.Context, bin *trash.Mount, mdboxes []string, missing bool) ([]merge.Item, error) {
	r, err := bin.Restore(ctx, merge.RestoreOptions{
		Period: merge.Period{Since: m.r.opt.At}, Except: mdboxes, SameOwner: m.SameOwner, ForRollback: true, DryRun: m.DryRun, DovecotConf: m.DovecotConf, Progress: noProgress,
	})
	if errors.Is(err, objstore.NotFound) && missing {
		return nil, nil
	}
	m.leftInTrash = r.Failed
	for _, it := range r.Failed {
		m.report.Failed = append(m.report.Failed, fileOf(it))
	}
	return slices.DeleteFunc(r.Restored, func(it merge.Item) bool { return !it.IsMessage() && !maildir.IsDboxFile(it.Path) }), err
}

// revertBefore precedes the additions, so that no mail enters a folder with an intruder's rights.
func (m *merger) revertBefore(ctx context.Context, c *snapshot.Comparison) error {
	if m.DryRun { // the comparison counts the older ones as missing
		newer := c.Newer(m.fromTrash)
		m.report.addMessages(newer)
		for _, it := range newer {
			m.report.change(snapshot.Change{Action: snapshot.Kept, Path: it.Path})
		}
	}
	if !m.Rollback.KeepSettings {
		if err := c.RevertSettings(ctx); err != nil {
			return err
		}
	}
	repaired, err := c.RepairSdbox(ctx) // those from the trash
	if repaired && m.DryRun {
		m.seq.Note(noteShortPlan)
		c.Dboxes = nil
	}
	return err
}

// revertAfter follows the additions. A replaced message has the folder and the flags of its bad copy until then.
func (m *merger) revertAfter(ctx context.Context, s *snapshot.Snapshot, c *snapshot.Comparison, files *snapshot.Merge) (err error) {
	if !m.DryRun {
		if err = files.Resubscribe(ctx); err == nil && c.Missing() > 0 {
			c, err = s.Compare(ctx, m.Mount)
		}
	}
	if err != nil {
		return err
	}
	c.ReportLeft(func(path string) bool {
		return slices.ContainsFunc(m.report.Files, func(f File) bool { return f.Path == path })
	})
	return errors.Join(c.RevertMessages(ctx), c.ReportArrivals(ctx))
}

// change adds a step of a rollback.
func (m *Merged) change(c snapshot.Change) {
	if c.Action == snapshot.Failed {
		m.Failed = append(m.Failed, File{Path: c.Path, Folder: filepath.Dir(c.Path), Error: c.Error})
	} else {
		m.Changes = append(m.Changes, c)
	}
}

func (m *Merged) addMessages(items []merge.Item) {
	for _, it := range items {
		m.Messages = append(m.Messages, fileOf(it))
	}
}

// countReturnedOnce lists a returned message at its final path, and not also as moved or flagged.
func (m *Merged) countReturnedOnce() {
	returned := map[string]*File{}
	for i, f := range m.Messages {
		returned[f.Path] = &m.Messages[i]
	}
	m.Changes = slices.DeleteFunc(m.Changes, func(c snapshot.Change) bool {
		f := returned[c.Path]
		if f == nil || c.Action != snapshot.Moved && c.Action != snapshot.Flagged {
			return false
		}
		f.Path, f.Folder = c.To, filepath.Dir(filepath.Dir(c.To))
		return true
	})
}
