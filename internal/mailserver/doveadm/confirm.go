package doveadm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
)

const (
	// uidsPerCommand keeps doveadm's arguments short.
	uidsPerCommand = 1000
	// maxResyncs is two, because Dovecot takes a file with an outdated UID for a race at first.
	maxResyncs = 2
)

var (
	errNotShown  = errors.New("its folder does not show it")
	errNotListed = errors.New("the user's folder list lacks its folder")
	errFewer     = errors.New("doveadm finds")
)

// Verdict is the outcome of Server.Confirm.
type Verdict struct {
	Confirmed int              // files
	Failed    map[string]error // by path
	Note      string           // why Dovecot was not asked about the rest
}

func (v *Verdict) add(err error, files ...string) {
	if reason, absent := errors.AsType[absence](err); absent {
		v.Note = "no mail server has confirmed the restored mail: " + string(reason)
		return
	}
	for _, path := range files {
		if err == nil {
			v.Confirmed++
		} else {
			v.Failed[path] = fmt.Errorf("the file is restored, but Dovecot cannot fetch it: %w", err)
		}
	}
}

// Confirm has Dovecot read files of Maildir, sdbox and mdbox as the account's user would.
func (s *Server) Confirm(ctx context.Context, account string, files []string) Verdict {
	v := Verdict{Failed: map[string]error{}}
	if len(files) == 0 {
		return v
	}
	u, err := s.User(ctx, account)
	if err == nil && !slices.ContainsFunc(files, func(path string) bool { return exists(filepath.Dir(path)) }) {
		err = errors.New("its directory is not on this mount")
	}
	if err != nil {
		v.add(err, files...)
		return v
	}
	folders, mdboxes := map[string][]string{}, map[string][]string{}
	for _, path := range files {
		switch dir := filepath.Dir(path); {
		case isDbox(dir):
			folders[dir] = append(folders[dir], path)
		case maildir.IsDboxFile(path):
			mdboxes[filepath.Dir(dir)] = append(mdboxes[filepath.Dir(dir)], path)
		default:
			folders[filepath.Dir(dir)] = append(folders[filepath.Dir(dir)], path)
		}
	}
	for top, files := range mdboxes {
		v.add(u.readMdbox(ctx, top), files...)
	}
	for _, dir := range slices.Sorted(maps.Keys(folders)) {
		hidden, err := u.confirmFolder(ctx, dir, folders[dir])
		for _, path := range folders[dir] {
			if hidden[path] {
				v.add(errNotShown, path)
			} else {
				v.add(err, path)
			}
		}
	}
	return v
}

// confirmFolder returns the messages that stay hidden after a resync. Dovecot needs one for
// sdbox, and with maildir_very_dirty_syncs.
func (u *User) confirmFolder(ctx context.Context, dir string, files []string) (hidden map[string]bool, _ error) {
	name, err := u.nameOf(ctx, dir)
	own := u.Stores(dir) && isDbox(dir) == u.IsDbox()
	if err == nil && name == "" && own { // a resync also refreshes the index of folders
		if _, err = u.Run(ctx, "force-resync", "INBOX"); err == nil {
			u.names = nil
			name, err = u.nameOf(ctx, dir)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case name == "" && own:
		return nil, errNotListed
	case name == "":
		return nil, errNotOwn
	}
	for resyncs := 0; ; resyncs++ {
		hidden, err := u.readFiles(ctx, name, dir, files)
		if done := err == nil && len(hidden) == 0; done || resyncs == maxResyncs {
			return hidden, err
		}
		if _, err := u.Run(ctx, "force-resync", name); err != nil {
			return nil, err
		}
	}
}

// DropMissing removes the messages without a file from the index of an sdbox folder. Fetching one
// would end the user's session. It ignores a folder that the user does not have.
func (u *User) DropMissing(ctx context.Context, dir string) error {
	name, err := u.nameOf(ctx, dir)
	if err != nil || name == "" {
		return err
	}
	rows, err := u.Run(ctx, "fetch", "mailbox mailbox-guid uid", "mailbox", name)
	isMissing := func(r Row) bool {
		return r.Folder == name && !exists(filepath.Join(dir, maildir.SdboxPrefix+r.UID.String()))
	}
	if err != nil || slices.ContainsFunc(rows, isMissing) {
		_, err = u.Run(ctx, "force-resync", name)
	}
	return err
}

// readFiles reads the messages that a folder shows. It ignores those that the user has moved or
// deleted meanwhile.
func (u *User) readFiles(ctx context.Context, name, dir string, files []string) (hidden map[string]bool, _ error) {
	wanted := map[string]string{}
	for _, path := range files {
		wanted[maildir.UniqueName(filepath.Base(path))] = path
	}
	fields, parts := "mailbox mailbox-guid uid storageid", maildir.MessageParts
	if isDbox(dir) {
		fields, parts = "mailbox mailbox-guid uid", []string{"."}
	}
	rows, err := u.Run(ctx, "fetch", fields, "mailbox", name)
	if err != nil {
		return nil, err
	}
	var shown []Row
	for _, r := range rows {
		if isDbox(dir) {
			r.File = maildir.SdboxPrefix + r.UID.String()
		}
		if r.Folder == name && wanted[r.File] != "" { // the name may be a pattern
			shown = append(shown, r)
			delete(wanted, r.File)
		}
	}
	if err := u.ReadRemaining(ctx, name, shown); err != nil || len(wanted) == 0 {
		return nil, err
	}
	hidden = map[string]bool{}
	for _, part := range parts {
		entries, err := os.ReadDir(filepath.Join(dir, part))
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if path := wanted[maildir.UniqueName(e.Name())]; path != "" {
				hidden[path] = true
			}
		}
	}
	return hidden, nil
}

// readMdbox reads all folders of an mdbox, because its files belong to no single one.
func (u *User) readMdbox(ctx context.Context, top string) error {
	names, err := u.folders(ctx)
	if err != nil {
		return err
	}
	var outcome error = errNotOwn
	for _, name := range names {
		dir, err := u.dirOf(ctx, name)
		if err == nil && (Location{top, true}).has(dir) && exists(dir) {
			outcome, err = nil, u.run(ctx, io.Discard, "pager", "fetch", "text", "mailbox", name)
		}
		if err != nil {
			return err
		}
	}
	return outcome
}

// Query returns the search query for some messages of one folder.
func Query(messages []Row) []string {
	var uids []string
	for _, m := range messages {
		uids = append(uids, m.UID.String())
	}
	return []string{"mailbox-guid", messages[0].FolderGUID, "uid", strings.Join(uids, ",")}
}

// Read fails unless Dovecot can read all the given messages of one folder to their ends.
func (d Runner) Read(ctx context.Context, messages []Row) error {
	for batch := range slices.Chunk(messages, uidsPerCommand) {
		if err := d.run(ctx, io.Discard, "pager", "fetch", append([]string{"text"}, Query(batch)...)...); err != nil {
			return err
		}
		// A fetch also succeeds if it matches nothing.
		if found, err := d.Run(ctx, "search", Query(batch)...); err != nil {
			return err
		} else if len(found) < len(batch) {
			return fmt.Errorf("%w only %d of %d messages", errFewer, len(found), len(batch))
		}
	}
	return nil
}

// ReadRemaining is Read for a live folder. It skips the messages that the user has moved or deleted since their listing.
func (d Runner) ReadRemaining(ctx context.Context, folder string, messages []Row) error {
	for batch := range slices.Chunk(messages, uidsPerCommand) { // a move repeats only its batch
		if err := d.readRemainingBatch(ctx, folder, batch); err != nil {
			return err
		}
	}
	return nil
}

func (d Runner) readRemainingBatch(ctx context.Context, folder string, messages []Row) error {
	for {
		cause := d.Read(ctx, messages)
		if !errors.Is(cause, errFewer) {
			return cause
		}
		rows, err := d.Run(ctx, "search", "mailbox", folder)
		if err != nil {
			return errors.Join(cause, err)
		}
		shown := map[Row]bool{}
		for _, r := range rows {
			shown[r] = true
		}
		rest := slices.DeleteFunc(slices.Clone(messages), func(m Row) bool { return !shown[Row{FolderGUID: m.FolderGUID, UID: m.UID}] })
		if len(rest) == len(messages) {
			return cause
		}
		messages = rest
	}
}
