package restore

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
)

// MissingMail lists the messages that the backups have, and that one account lacks. Unlike a dry run, it needs no room in the account.
type MissingMail struct {
	Times []time.Time // of the backups, oldest first

	history
	backups *ship.Backups
	mount   *merge.Mount
}

// Missing is the result for one backup.
type Missing struct {
	Exists    bool   // it has the account
	Foreign   bool   // that is an earlier account of this name, which may be another person's
	RenamedTo string // that account has another path now; its messages are never listed
	Unlisted  string // why it may have more missing mail than Messages
	Messages  []MissingMessage
}

// MissingMessage is a message in a backup.
type MissingMessage struct {
	File
	Key      string // for MergeTarget.Only
	Received time.Time
}

// MissingQuery selects the messages of a backup.
type MissingQuery struct {
	Wants     func(key string) bool // is called for each missing message, before its header is read
	SameOwner bool                  // also list those of a Foreign account
}

// OpenMissing opens the backups in Options.From for the account at a mount's path.
func OpenMissing(ctx context.Context, opt Options, dovecotConf string, m *merge.Mount) (_ *MissingMail, err error) {
	l := &MissingMail{history: history{driver: driver{opt: opt}, dovecotConf: dovecotConf}, mount: m}
	l.opt.Progress = noProgress
	if l.backups, err = shipping.BackupsIn(ctx, opt.From, opt.KeyFile); err != nil {
		return nil, err
	}
	if l.Times, err = l.backups.Times(ctx); err != nil {
		return nil, fault.Opening(err)
	}
	if l.erasures, err = l.backups.Erasures(ctx); err != nil {
		return nil, err
	}
	l.erasures = l.erasures.With(opt.Erasures).Where(ship.Erasure.IsPending)
	return l, nil
}

// In compares the account with the backup of a time.
func (l *MissingMail) In(ctx context.Context, t time.Time, q MissingQuery) (found Missing, _ error) {
	b, err := l.backups.Get(ctx, t)
	if err != nil {
		return found, err
	}
	err = l.backups.Follow(ctx, b, func(b *ship.Backup) error {
		found = Missing{}
		s, err := openBackup(ctx, l.backups, b, noProgress)
		if err != nil {
			return err
		}
		if err := l.leaveOutErased(ctx, s); err != nil {
			return err
		}
		entries, err := l.entriesFor(ctx, s, l.mount)
		if err != nil {
			return err
		}
		accounts, places := slices.DeleteFunc(entries, func(e rootEntry) bool { return !e.ino.IsVolumeRoot() }), locator{mount: l.mount}
		return l.eachEntry(ctx, s, accounts, func(rd *reader, e rootEntry) error {
			earlier, err := places.snapshot(ctx, rd, e)
			if err != nil || earlier == nil {
				return err
			}
			return l.addAccount(ctx, rd, e, earlier, q, &found)
		})
	})
	if errors.Is(err, errNoSuchPath) || errors.Is(err, snapshot.ErrNotInSnapshot) {
		return Missing{}, nil
	}
	return found, err
}

func (l *MissingMail) addAccount(ctx context.Context, rd *reader, e rootEntry, earlier *snapshot.Snapshot, q MissingQuery, found *Missing) error {
	if earlier.RenamedTo != "" {
		found.RenamedTo = earlier.RenamedTo
		return nil
	}
	found.Exists, found.Foreign, earlier.Quick = true, earlier.Foreign, true
	if earlier.Foreign && !q.SameOwner {
		return nil
	}
	if closed, err := rd.wasClosed(ctx, e); err != nil || closed {
		found.Unlisted = "the account was lost or only partly restored at that time"
		return err
	}
	c, err := earlier.Compare(ctx, l.mount)
	if err != nil {
		return err
	}
	items, err := c.DescribeMissing(ctx, q.Wants)
	if err != nil {
		return err
	}
	for _, it := range items {
		found.Messages = append(found.Messages, MissingMessage{fileOf(it), it.File().Key(), time.Unix(0, it.File().Attr.Mtime)})
	}
	if c.HasOtherFormat() {
		found.Unlisted = "only Maildir, sdbox and mdbox can be searched"
	}
	plan := &merger{MergeTarget: &MergeTarget{Mount: l.mount, DryRun: true, DovecotConf: l.dovecotConf}, r: &l.driver, report: newMerged(), seq: l.mount.NewSequence(true, l.dovecotConf)}
	for _, box := range c.Dboxes {
		if _, err := os.Lstat(box.Path); errors.Is(err, fs.ErrNotExist) {
			found.Unlisted = "its " + box.Format + " is removed, and can only return as a whole"
			continue
		}
		d := &dboxMerge{merger: plan, box: box, snapshot: earlier, selected: c.Path}
		if err := d.withMessages(ctx, rd, func(old []doveadm.Row) error { return d.describeMissing(ctx, old, q, found) }); err != nil {
			return err
		}
	}
	if len(plan.report.Failed) > 0 {
		found.Unlisted = "some of its files are damaged"
	}
	return nil
}

// keyOf is merge.File.Key for a dbox.
func (d *dboxMerge) keyOf(m doveadm.Row) string { return d.pathOf(m.Folder) + "/" + m.IndexGUID() }

// keepWanted removes the other messages, by folder.
func (d *dboxMerge) keepWanted(missing map[string][]doveadm.Row, wants func(key string) bool) {
	for folder, messages := range missing {
		missing[folder] = slices.DeleteFunc(messages, func(m doveadm.Row) bool { return !wants(d.keyOf(m)) })
		if len(missing[folder]) == 0 {
			delete(missing, folder)
		}
	}
}

func (d *dboxMerge) describeMissing(ctx context.Context, old []doveadm.Row, q MissingQuery, found *Missing) error {
	live, err := d.listLive(ctx, old)
	if err != nil {
		return err
	}
	missing, _ := d.compare(old, live.Messages)
	if d.keepWanted(missing, q.Wants); len(missing) == 0 {
		return nil
	}
	keys := map[string]map[json.Number]string{} // by folder and UID
	for folder, messages := range missing {
		keys[folder] = map[json.Number]string{}
		for _, m := range messages {
			keys[folder][m.UID] = d.keyOf(m)
		}
	}
	if err := d.stageMail(ctx, missing); err != nil {
		return err
	}
	source, err := d.live.AsImportSource(ctx, d.box.Format, d.dir)
	if err != nil {
		return err
	}
	for folder, messages := range missing {
		for batch := range slices.Chunk(messages, doveadm.MessagesPerImport) {
			rows, err := source.Run(ctx, "fetch", append([]string{"uid size.virtual date.received.unixtime hdr.from.utf8 hdr.subject.utf8"}, doveadm.Query(batch)...)...)
			if err != nil {
				return err
			}
			for _, m := range rows {
				received, _ := m.Received.Int64() // the JSON decoder has checked it
				file := File{Folder: d.pathOf(folder), Size: sizeOf(m), From: m.From, Subject: m.Subject}
				found.Messages = append(found.Messages, MissingMessage{file, keys[folder][m.UID], time.Unix(received, 0)})
			}
		}
	}
	return nil
}
