package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/offsite/export"
	"pillarbox/objstore"
)

const stagedFields = "mailbox mailbox-guid uid guid size.virtual"

// errUnlisted means that an index is lost, or that Dovecot has ignored the failure of a rebuild.
var errUnlisted = errors.New("the folders lack some of the stored messages")

// dboxCopy is a temporary copy of a snapshot's box. It can be partial: then a link to itself stands for each omitted
// mail file. Dovecot would drop the messages of a missing file from its indexes, but it fails on such a link.
type dboxCopy struct {
	from   *reader
	dir    string
	staged doveadm.Runner

	// These are empty for a whole copy. The paths are those in the live box.
	omitted map[string]objstore.Attr
	fileOf  map[doveadm.Row]string // by placeOf
}

// inCopy translates a path of the live box.
func (d *dboxMerge) inCopy(path string) string { return d.dir + strings.TrimPrefix(path, d.box.Path) }

// stageAndList returns the messages of the snapshot. Their GUIDs and sizes are complete only after stageMail.
// A rollback gets a whole copy, and so does a box whose indexes Dovecot must rebuild.
func (d *dboxMerge) stageAndList(ctx context.Context, rd *reader, temp string) ([]doveadm.Row, error) {
	if err := mountpoint.ResolveIfSet(&temp); err != nil {
		return nil, err
	}
	if d.from, d.dir = rd, filepath.Join(temp, d.box.Format); d.Rollback == nil {
		if err := d.stage(ctx, map[string]bool{}); err != nil {
			return nil, err
		}
		old, err := d.listWithoutMail(ctx)
		if err == nil || ctx.Err() != nil {
			return old, err
		}
		d.r.opt.Log.Warn("copying the whole dbox, because its earlier indexes are not enough to list it", "path", d.box.Path, "err", err)
	}
	d.fileOf = nil
	if err := d.stage(ctx, nil); err != nil {
		return nil, err
	}
	old, err := d.staged.Run(ctx, "fetch", stagedFields, "all")
	if err != nil {
		return nil, d.byHand(err)
	}
	return old, nil
}

// listWithoutMail finds the GUID and the file of each message.
func (d *dboxMerge) listWithoutMail(ctx context.Context) ([]doveadm.Row, error) {
	old, err := d.staged.Run(ctx, "fetch", "mailbox mailbox-guid uid", "all")
	if d.fileOf = map[doveadm.Row]string{}; err == nil && d.box.Format == "mdbox" {
		err = d.identifyMdbox(ctx, old)
	} else if err == nil {
		err = d.identifySdbox(ctx, old)
	}
	for _, m := range old {
		if err == nil && (m.GUID == "" || d.fileOf[placeOf(m)] == "") {
			err = fmt.Errorf("the GUID or the file of UID %s in %q is unknown", m.UID, m.Folder)
		}
	}
	return old, err
}

func (d *dboxMerge) identifyMdbox(ctx context.Context, old []doveadm.Row) error {
	storage := filepath.Join(d.box.Path, maildir.MdboxStorage)
	mapped, err := d.staged.MdboxMap(ctx, d.inCopy(storage))
	if err != nil {
		return err
	}
	files, unlisted, indexes := map[uint32]string{}, map[uint32]bool{}, map[string]map[json.Number]doveadm.IndexEntry{}
	for _, p := range mapped.Places {
		if files[p.Number] = filepath.Join(storage, fmt.Sprint(maildir.MdboxPrefix, p.File)); p.IsUsed() {
			unlisted[p.Number] = true
		}
	}
	for i, m := range old {
		if indexes[m.Folder] == nil {
			if indexes[m.Folder], err = d.staged.MdboxIndex(ctx, d.inCopy(d.mailsOf(m.Folder))); err != nil {
				return err
			}
		}
		entry := indexes[m.Folder][m.UID]
		old[i].GUID, d.fileOf[placeOf(m)] = entry.GUID, files[entry.Number]
		delete(unlisted, entry.Number)
	}
	if len(unlisted) > 0 {
		return errUnlisted
	}
	return nil
}

// identifySdbox reads each message from the snapshot, because the index of an sdbox has no GUIDs.
func (d *dboxMerge) identifySdbox(ctx context.Context, old []doveadm.Row) error {
	if len(old) != len(d.omitted) {
		return errUnlisted
	}
	attrOf := func(m doveadm.Row) objstore.Attr { return d.omitted[d.sdboxFileOf(m)] }
	return d.from.spooled(ctx, d.box.Top.Volume(), func(fetch func(context.Context, []objstore.Ino) error) (err error) {
		for _, batch := range mailmerge.Batches(old, func(m doveadm.Row) uint64 { return attrOf(m).Size }) {
			var files []objstore.Ino
			for _, m := range batch {
				files, d.fileOf[placeOf(m)] = append(files, attrOf(m).Ino), d.sdboxFileOf(m)
			}
			err = fetch(ctx, files)
			for i := 0; i < len(batch) && err == nil; i++ {
				batch[i].GUID, err = trash.SdboxGUID(ctx, mailmerge.File{From: direct.Source{FS: d.from.fs}, Attr: attrOf(batch[i])})
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// stageMail gives a partial copy the files of some messages, and completes their rows.
func (d *dboxMerge) stageMail(ctx context.Context, byFolder map[string][]doveadm.Row) error {
	if d.fileOf == nil || len(byFolder) == 0 {
		return nil
	}
	wanted := map[string]bool{}
	for _, messages := range byFolder {
		for _, m := range messages {
			wanted[d.fileOf[placeOf(m)]] = true
		}
	}
	if err := d.stage(ctx, wanted); err != nil {
		return err
	}
	for _, messages := range byFolder {
		for batch := range slices.Chunk(messages, doveadm.MessagesPerImport) {
			if err := d.completeRows(ctx, batch); err != nil {
				return d.byHand(err)
			}
		}
	}
	return nil
}

// completeRows skips the messages whose files are damaged in the snapshot. The plan's check reports those.
func (d *dboxMerge) completeRows(ctx context.Context, messages []doveadm.Row) error {
	stored := slices.DeleteFunc(slices.Clone(messages), func(m doveadm.Row) bool {
		_, damaged := d.omitted[d.fileOf[placeOf(m)]]
		return damaged
	})
	if len(stored) == 0 {
		return nil
	}
	rows, err := d.staged.Run(ctx, "fetch", append([]string{stagedFields}, doveadm.Query(stored)...)...)
	for _, r := range rows {
		i := slices.IndexFunc(messages, func(m doveadm.Row) bool { return m.UID == r.UID })
		if messages[i].IndexGUID() != r.IndexGUID() { // the account may have that other message
			return fmt.Errorf("the earlier index of %q has another GUID for UID %s than the message", r.Folder, r.UID)
		}
		messages[i] = r
	}
	return err
}

// stage replaces the copy with one that has the wanted mail files. With nil, it is a whole one.
// Only the box's present owner can read it.
func (d *dboxMerge) stage(ctx context.Context, wanted map[string]bool) error {
	owner, err := d.owner(ctx)
	temp := filepath.Dir(d.dir)
	if err := errors.Join(err, os.Chmod(temp, 0o700), os.RemoveAll(d.dir)); err != nil {
		return err
	}
	d.r.step("reading large bodies for " + d.box.Path)
	if err := d.copyFiles(ctx, wanted); err != nil {
		return err
	}
	d.r.step("merging " + d.box.Path)
	for path := range d.omitted {
		if err := os.Symlink(filepath.Base(path), d.inCopy(path)); err != nil {
			return err
		}
	}
	lacksIndex := false // Dovecot would show such a folder as empty
	err = filepath.WalkDir(d.dir, func(path string, _ fs.DirEntry, err error) error {
		lacksIndex = lacksIndex || filepath.Base(path) == maildir.DboxMails && !onmount.Exists(path, maildir.IndexLogFile)
		return errors.Join(err, os.Lchown(path, int(owner.Uid), int(owner.Gid)))
	})
	if err := errors.Join(err, os.Chmod(d.dir, 0o700), os.Chmod(temp, 0o711)); err != nil {
		return err
	}
	if d.staged, err = doveadm.OnCopy(ctx, d.box.Format, d.dir, d.names, owner); err != nil {
		return d.byHand(fmt.Errorf("%w; the account's owner must be able to enter $TMPDIR", err))
	} else if lacksIndex && wanted == nil {
		return d.rebuildCopy(ctx)
	}
	return nil
}

// rebuildCopy reports the messages of an mdbox that the rebuild hides. Without its folder's index,
// Dovecot takes a message for expunged if an earlier record has its GUID, as after a restore.
func (d *dboxMerge) rebuildCopy(ctx context.Context) error {
	inUse := func() (n int, _ error) {
		mapped, err := d.staged.MdboxMap(ctx, filepath.Join(d.dir, maildir.MdboxStorage)) // empty for an sdbox
		return len(slices.DeleteFunc(mapped.Places, func(p doveadm.Place) bool { return !p.IsUsed() })), err
	}
	before, err := inUse()
	if err == nil {
		_, err = d.staged.Run(ctx, "force-resync", "*")
	}
	if err != nil {
		return err
	}
	after, err := inUse()
	if err == nil && after < before {
		d.report.fail(d.box.Path, fmt.Errorf("the backup lacks a folder's index, so Dovecot cannot show %s; also restore from another backup",
			plural.Count(before-after, "message", "messages")))
	}
	return err
}

func (d *dboxMerge) owner(ctx context.Context) (*syscall.Credential, error) {
	var live syscall.Stat_t
	if syscall.Stat(d.box.Path, &live) == nil || syscall.Stat(d.snapshot.Path, &live) == nil {
		return &syscall.Credential{Uid: live.Uid, Gid: live.Gid}, nil
	}
	former, err := d.from.fs.GetAttr(ctx, d.box.Top) // of a removed account
	return &syscall.Credential{Uid: former.Uid, Gid: former.Gid}, err
}

// omitsLink reports whether an entry is a link to a folder that the live box no longer has. Dovecot would follow
// it from the copy, and show another account's present mail as this one's missing mail.
func (d *dboxMerge) omitsLink(livePath string, a objstore.Attr) bool {
	isFolderLink := a.Mode&objstore.ModeType == objstore.ModeSymlink && strings.Contains(livePath, "/"+maildir.DboxFolders+"/") && !maildir.IsDboxFile(livePath)
	if !isFolderLink {
		return false
	}
	live, err := os.Lstat(livePath)
	return err != nil || live.Mode().Type() != fs.ModeSymlink
}

// copyFiles also leaves the caches and the search indexes out of a partial copy.
func (d *dboxMerge) copyFiles(ctx context.Context, wanted map[string]bool) error {
	livePath := func(path string) string { return d.box.Path + strings.TrimPrefix(path, d.dir) }
	d.omitted = map[string]objstore.Attr{}
	opt := export.Options{Omit: func(path string, a objstore.Attr) bool {
		switch {
		case d.omitsLink(livePath(path), a):
			return true
		case wanted == nil || a.IsDir() || wanted[livePath(path)]:
			return false
		case maildir.IsDboxFile(path):
			d.omitted[livePath(path)] = a
			return true
		}
		return maildir.HasRole(filepath.Base(path), maildir.SearchIndex) || filepath.Base(path) == maildir.IndexCacheFile
	}}
	return d.from.spooled(ctx, d.box.Top.Volume(), func(fetch func(context.Context, []objstore.Ino) error) error {
		opt.Fetch = fetch
		copied, err := export.Tree(ctx, d.from.fs, d.from.target(d.box.Top, d.dir), opt)
		if err != nil {
			return err
		}
		for _, path := range copied.Damaged {
			if path = livePath(path); wanted[path] {
				d.omitted[path] = objstore.Attr{}
			}
			if !slices.ContainsFunc(d.report.Failed, func(f File) bool { return f.Path == path }) { // an earlier copy has lacked it too
				d.noteDamage(path)
			}
		}
		return nil
	})
}
