package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mdbox"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
)

// rollBackMdbox repairs the storage before Dovecot opens a folder, because Dovecot drops the mail that it cannot read.
func (d *dboxMerge) rollBackMdbox(ctx context.Context, rd *reader, old []doveadm.Row) error {
	copied, err := os.OpenRoot(d.dir)
	if err != nil {
		return err
	}
	defer func() { _ = copied.Close() }() // it is a directory
	storage, err := d.storage(ctx, rd)
	if err != nil {
		return err
	}
	storage.Copy, storage.Shown = copied, guidsOf(old)
	found, err := storage.Survey(ctx)
	if err == nil && found.NeedsRepair() && !d.DryRun {
		err = storage.WhileLocked(ctx, func() (err error) {
			found, err = d.repair(ctx, storage, old)
			return err
		})
	}
	if err != nil {
		return err
	}
	if d.reportFiles(snapshot.Doubtful, found.Doubtful()); found.NeedsRepair() {
		d.reportFiles(snapshot.Repaired, found.Unusable())
		d.seq.Note(noteShortPlan)
		return nil
	}
	live, err := d.rollBack(ctx)
	if err != nil {
		return err
	}
	newer, err := d.stageNewer(ctx, found, live)
	if err != nil {
		return err
	}
	return d.merge(ctx, append(old, newer...))
}

func (d *dboxMerge) reportFiles(action snapshot.Action, paths []string) {
	for _, path := range paths {
		d.report.change(snapshot.Change{Action: action, Path: path})
	}
}

// storage reads the backup's listing and map, and the trash.
func (d *dboxMerge) storage(ctx context.Context, rd *reader) (*mdbox.Storage, error) {
	s := &mdbox.Storage{Mount: d.Mount, Path: filepath.Join(d.box.Path, maildir.MdboxStorage), Since: d.r.opt.At, Earlier: map[string]objstore.Attr{}}
	s.Map = func(ctx context.Context) (doveadm.Map, error) { return d.live.MdboxMap(ctx, s.Path) }
	dir, err := rd.fs.Lookup(ctx, d.box.Top, maildir.MdboxStorage)
	if s.Dir = dir.Ino; err != nil {
		return nil, err
	}
	if s.Mapped, err = d.staged.MdboxMap(ctx, filepath.Join(d.dir, maildir.MdboxStorage)); err != nil {
		return nil, err
	}
	for e, err := range objstore.Entries(ctx, rd.fs, dir.Ino) {
		if err == nil {
			s.Earlier[e.Name], err = rd.fs.GetAttr(ctx, e.Ino)
		}
		if err != nil {
			return nil, err
		}
	}
	home, err := onmount.Lstat(d.snapshot.Path)
	if err != nil {
		return nil, err
	}
	for _, vol := range slices.Compact([]objstore.VolumeID{dir.Ino.Volume(), home.Ino.Volume()}) {
		entries, err := (&trash.Mount{Mount: d.Mount}).Entries(ctx, vol)
		if err != nil && !objstore.Gone(err) {
			return nil, err
		}
		s.Trash = append(s.Trash, entries...)
	}
	s.Trash = slices.DeleteFunc(s.Trash, func(e objstore.TrashEntry) bool { return e.Deleted < d.r.result.AsOf.UnixNano() })
	return s, nil
}

// repair has Dovecot rebuild the indexes, names the newer messages that had no text any more, and returns the new state.
func (d *dboxMerge) repair(ctx context.Context, storage *mdbox.Storage, old []doveadm.Row) (*mdbox.Survey, error) {
	found, err := storage.Survey(ctx)
	if err != nil || !found.NeedsRepair() { // the first survey has met a purge or a delivery
		return found, err
	}
	lost, err := found.Repair(ctx)
	if err != nil {
		return nil, fmt.Errorf("repair %q: %w", storage.Path, err)
	}
	d.reportFiles(snapshot.Repaired, found.Unusable())
	dropped, err := d.rebuild(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range without(dropped, old) {
		if lost { // otherwise the user has just expunged it, or the import returns it
			d.report.change(snapshot.Change{Action: snapshot.Overwritten, Path: d.pathOf(d.names.Plain(m.Folder)), UID: m.UID.String()})
		}
	}
	if found, err = storage.Survey(ctx); err == nil && found.NeedsRepair() {
		err = errors.New("after 'doveadm force-resync', the map index of the mdbox still does not match its files; see Dovecot's log, and repeat the command")
	}
	return found, err
}

// rebuild returns the messages that Dovecot has dropped from its indexes.
func (d *dboxMerge) rebuild(ctx context.Context) ([]doveadm.Row, error) {
	const fields = "mailbox mailbox-guid uid"            // Dovecot reads no file for these
	before, _ := d.live.Run(ctx, "fetch", fields, "all") // damaged indexes cannot name their mail; Survey.Doubtful names the files
	if _, err := d.live.Run(ctx, "force-resync", "INBOX"); err != nil {
		return nil, err
	}
	after, err := d.live.Run(ctx, "fetch", fields, "all")
	return without(before, after), err
}

// without removes the messages that have the folder and the UID of one of the others.
func without(messages, others []doveadm.Row) []doveadm.Row {
	known := map[doveadm.Row]bool{}
	for _, m := range others {
		known[doveadm.Row{FolderGUID: m.FolderGUID, UID: m.UID}] = true
	}
	return slices.DeleteFunc(messages, func(m doveadm.Row) bool { return known[doveadm.Row{FolderGUID: m.FolderGUID, UID: m.UID}] })
}

// stageNewer returns the newer messages that the live mdbox has lost, as messages of the copy.
func (d *dboxMerge) stageNewer(ctx context.Context, found *mdbox.Survey, live map[string]bool) ([]doveadm.Row, error) {
	guids, err := found.StageNewer(live)
	if err != nil || len(guids) == 0 {
		return nil, err
	}
	if _, err := d.staged.Run(ctx, "force-resync", "INBOX"); err != nil {
		return nil, err
	}
	staged, err := d.staged.Run(ctx, "fetch", stagedFields, "all")
	if err != nil {
		return nil, err
	}
	newer := slices.DeleteFunc(staged, func(m doveadm.Row) bool { return !guids[m.GUID] })
	if len(newer) != len(guids) {
		d.report.fail(found.Path, fmt.Errorf("of its %d newer messages that were deleted, Dovecot finds %d", len(guids), len(newer)))
	}
	for _, m := range newer {
		d.report.change(snapshot.Change{Action: snapshot.Kept, Path: d.pathOf(m.Folder)})
	}
	return newer, nil
}
