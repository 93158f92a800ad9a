package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/rollback"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/mailserver/dovecot"
)

// dboxMerge adds the missing messages of an sdbox or mdbox with 'doveadm import'. Only Dovecot
// can read and update the indexes of those formats.
type dboxMerge struct {
	*merger
	box      snapshot.Dbox
	snapshot *snapshot.Snapshot
	files    *snapshot.Merge // of the same account
	selected string          // the path to restore
	doubt    error           // why nothing may be added
	gone     bool            // there is no live box, and doveadm must not create one

	live  *doveadm.User     // nil if the box is gone
	names doveadm.Namespace // of live
	locks []*os.File        // for doveadm

	dboxCopy

	rolledBack *rollback.Result // of the account so far; nil unless this is a rollback
}

// run needs the account's lock from the comparison to the last import, because doveadm imports duplicates.
func (d *dboxMerge) run(ctx context.Context, rd *reader) error {
	d.report.Dbox = true
	return d.withMessages(ctx, rd, func(old []doveadm.Row) error {
		switch {
		case d.rolledBack == nil:
			return d.merge(ctx, old)
		case d.box.Format == "mdbox":
			return d.rollBackMdbox(ctx, rd, old)
		}
		return d.rollBackSdbox(ctx, old)
	})
}

// count adds the selected messages to v.
func (d *dboxMerge) count(ctx context.Context, rd *reader, v *Version) error {
	d.gone = isMissing(d.box.Path)
	return d.withMessages(ctx, rd, func(old []doveadm.Row) error {
		if len(d.report.Failed) > 0 {
			return fmt.Errorf("%q: %w", d.report.Failed[0].Path, mailmerge.ErrDamaged)
		}
		texts, err := d.checkTexts(ctx)
		if err != nil {
			return err
		}
		live, err := d.listLive(ctx, old)
		if err != nil {
			return err
		}
		missing, present := d.compare(old, live.Messages)
		changed, err := texts.changed(ctx, old, live.Messages, missing)
		if err != nil {
			return err
		}
		v.Messages, v.Missing, v.Changed = v.Messages+present, v.Missing+len(changed), v.Changed+len(changed)
		for _, messages := range missing {
			v.Messages, v.Missing = v.Messages+len(messages), v.Missing+len(messages)
		}
		return nil
	})
}

// check refuses a box that Dovecot cannot merge, and finds the user of any other.
func (d *dboxMerge) check(ctx context.Context) error {
	if d.box.Partial {
		return d.byHand(errors.New("its indexes or its alternative storage are in another directory"))
	}
	folders := filepath.Join(d.box.Path, maildir.DboxFolders)
	if !mountpoint.Within(folders, d.selected) && (!mountpoint.Within(d.selected, folders) || strings.Contains(d.selected, "/"+maildir.DboxMails)) {
		return fmt.Errorf("%q is not a folder; give the account, or a directory in %q", d.selected, folders)
	}
	if d.Folder.IsSet() && d.Folder.Name() == "" {
		return fmt.Errorf("for the %s in %q, --to must be a folder's name", d.box.Format, d.box.Path)
	}
	if !d.gone {
		if err := d.findUser(ctx); err != nil {
			return d.byHand(err)
		}
	}
	return nil
}

// withMessages calls fn with the messages of a temporary copy of the box.
func (d *dboxMerge) withMessages(ctx context.Context, rd *reader, fn func([]doveadm.Row) error) error {
	if err := d.check(ctx); err != nil {
		return err
	}
	kept := d.box.Path
	if isMissing(kept) { // a rollback fills it again
		kept = d.snapshot.Path
	}
	return doveadm.WithTempDir(d.r.opt.Log, func(temp string, lock *os.File) error {
		if !d.gone {
			d.live.Locks = append(d.locks, lock)
		}
		old, err := d.stageAndList(ctx, rd, temp)
		if err != nil {
			return err
		}
		if err := d.checkStillThere(ctx, rd, kept); err != nil {
			return err
		}
		return fn(old)
	})
}

// checkStillThere keeps doveadm from creating a directory again that was removed while a dry run, which has no lock, read the backup.
func (d *dboxMerge) checkStillThere(ctx context.Context, rd *reader, dir string) error {
	if d.gone || !isMissing(dir) {
		return nil
	}
	account := rootEntry{path: strings.TrimPrefix(d.snapshot.Path, d.Mount.Root()), ino: d.snapshot.Top}
	return cmp.Or(rd.checkNotErased(ctx, account), fmt.Errorf("%q: %w", d.box.Path, lockfile.ErrChanged))
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// findUser fails unless the box is the mail location of a Dovecot user, in a layout that a merge knows.
func (d *dboxMerge) findUser(ctx context.Context) (err error) {
	d.live, err = d.seq.User(ctx, d.snapshot.Path)
	if err == nil && (d.live.Root != d.box.Path || !d.live.IsDbox()) {
		err = fmt.Errorf("the user's mail is in %q now", d.live.Root)
	}
	if err != nil {
		return fmt.Errorf("%w; Dovecot must run on this host and use this format for the account, and may need --dovecot-conf", err)
	}
	if _, err := d.live.Way(dovecot.ReturnMail); err != nil {
		return err
	}
	d.names, err = d.live.Namespace()
	return err
}

func (d *dboxMerge) byHand(cause error) error {
	return fmt.Errorf("cannot merge the %s in %q: %w. To merge it by hand, restore a copy of the account with --account and --to DIR, and run: "+
		"doveadm import -u USER %[1]s:DIR%[4]s Restored all", d.box.Format, d.box.Path, cause, strings.TrimPrefix(d.box.Path, d.snapshot.Path))
}

func (d *dboxMerge) pathOf(folder string) string {
	return filepath.Join(d.box.Path, maildir.DboxFolders, d.names.Stored(folder))
}

func (d *dboxMerge) sdboxFileOf(m doveadm.Row) string {
	return filepath.Join(d.mailsOf(m.Folder), maildir.SdboxPrefix+m.UID.String())
}

// isUnindexed reports whether a live sdbox has the file of a missing message. After an import,
// the next rebuild of the index would show the message twice.
func (d *dboxMerge) isUnindexed(m doveadm.Row) bool {
	path := d.sdboxFileOf(m)
	old, err := os.Lstat(d.inCopy(path))
	if err != nil {
		return false
	}
	live, err := os.Lstat(path)
	return err == nil && live.Size() == old.Size() && live.ModTime().Equal(old.ModTime())
}

// listLive lists the user's folders and messages, with the plain names of the folders.
// The number of copies is exact for each message that has several in old.
func (d *dboxMerge) listLive(ctx context.Context, old []doveadm.Row) (doveadm.Listing, error) {
	if d.gone {
		return doveadm.Listing{}, nil
	}
	hasCopies := map[string]bool{}
	for _, m := range old {
		_, hasCopies[m.IndexGUID()] = hasCopies[m.IndexGUID()]
	}
	live, err := d.live.List(ctx, d.isLiveFolder, hasCopies)
	for _, rows := range [][]doveadm.Row{live.Folders, live.Messages} {
		for i, r := range rows {
			rows[i].Folder = d.names.Plain(r.Folder)
		}
	}
	return live, err
}
