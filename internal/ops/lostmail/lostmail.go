// Package lostmail searches the trash and the backups of one account as if they were one place,
// and restores the messages that a search has found. Packages trash and restore do the work.
package lostmail

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/offsite/restore"
	"pillarbox/objstore"
)

// Account is a live or a removed account.
type Account struct {
	Trash *trash.Mount // at the account's path, or for RestoreTrash below it
	// Backups returns From, KeyFile and Erasures. From is "" if no location is known.
	Backups     func(context.Context) (restore.Options, error)
	DovecotConf string
	Progress    func(done, total int64)
	Log         *slog.Logger
}

// Message is a message that can return.
type Message struct {
	Folder        string // as a mail client shows it
	From, Subject string
	Problem       string // why those are unknown
	Size          uint64
	Received      time.Time

	// One of these is set.
	Deleted time.Time // it is in the trash
	Backup  time.Time // of the newest backup that has it

	entry objstore.TrashID
	key   string // see merge.File.Key
}

// FolderName returns the name that a mail client shows for a folder's directory.
func FolderName(dir string) string {
	name, isSubfolder := strings.CutPrefix(filepath.Base(dir), ".")
	_, inDbox, isDbox := strings.Cut(dir, "/"+maildir.DboxFolders+"/")
	switch {
	case isDbox:
		name = strings.TrimSuffix(inDbox, "/"+maildir.DboxMails)
	case isSubfolder && !mailmerge.IsMaildirName(dir):
		name = strings.ReplaceAll(name, ".", "/")
	case mailmerge.IsMaildirName(dir):
		return "INBOX"
	}
	if decoded, ok := maildir.DecodeName(name); ok {
		return decoded
	}
	return name
}

const noBackups = "this server knows no backups of the store"

// openBackups returns nil if no location is known.
func (a Account) openBackups(ctx context.Context) (*restore.MissingMail, restore.Options, error) {
	opt, err := a.Backups(ctx)
	if err != nil || opt.From == "" {
		return nil, opt, err
	}
	opt.Log, opt.Progress = a.Log, a.Progress
	backups, err := restore.OpenMissing(ctx, opt, a.DovecotConf, a.Trash.Mount)
	return backups, opt, err
}

func (a Account) exists(ctx context.Context) (bool, error) {
	ino, err := a.Trash.InodeOf(ctx, a.Trash.Path)
	return ino != 0, err
}

// Versions compares the account with each backup, oldest first.
func (a Account) Versions(ctx context.Context) ([]restore.Version, error) {
	opt, err := a.Backups(ctx)
	if err != nil {
		return nil, err
	} else if opt.From == "" {
		return nil, objstore.NotFound.Errorf(noBackups)
	}
	opt.Log, opt.Progress = a.Log, a.Progress
	return restore.History(ctx, restore.HistoryOptions{Options: opt, Dbox: true, DovecotConf: a.DovecotConf}, a.Trash.Mount)
}
