package erase

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/doveadm"
)

// A copy of a dbox refers to the attachments of its original, and the store has no record of a copy that cp has made.
// So an attachment is deleted only after a look at the messages of all accounts that stay.

// spareSharedAttachments follows the search for all places.
func (f *finder) spareSharedAttachments(ctx context.Context) {
	stays := func(l *life) bool { return l.where != inBackups && !f.isErased[l] && !slices.Contains(f.stored, l) }
	for _, o := range f.places {
		for i, l := range f.lives {
			if len(o.files) > 0 && l.isAccount() && stays(l) && ctx.Err() == nil {
				f.Progress("looking for other users of the attachments", int64(i), int64(len(f.lives)))
				f.spareAttachmentsOf(ctx, o, l)
			}
		}
	}
}

func (f *finder) spareAttachmentsOf(ctx context.Context, o *Outside, l *life) {
	const maxAttempts = 3
	used, err := f.usedBy(ctx, o, l)
	for attempt := 1; attempt < maxAttempts && errors.Is(err, fs.ErrNotExist); attempt++ { // Dovecot has moved messages since the listing
		used, err = f.usedBy(ctx, o, l)
	}
	if err != nil {
		o.files = nil
		o.Doubt = fmt.Sprintf("they stay, because the account %s may use them too and cannot be read: %s", f.Root()+l.path, terminal.OneLine(err))
		return
	}
	before := len(o.files)
	if o.files = slices.DeleteFunc(o.files, func(file string) bool { return used[file] }); len(o.files) < before {
		o.Doubt = fmt.Sprintf("some stay, because the account %s in the %s has the same messages", f.Root()+l.path, l.where)
	}
}

// usedBy returns at least those files of a place to which an account may refer.
func (f *finder) usedBy(ctx context.Context, o *Outside, l *life) (map[string]bool, error) {
	files, parts, err := f.allMailFiles(ctx, l)
	if err != nil {
		return nil, err
	}
	uids := map[string]bool{} // the name of an sdbox attachment ends with its message's
	for _, file := range o.files {
		uids[file[strings.LastIndex(file, "-")+1:]] = true
	}
	files = slices.DeleteFunc(files, func(file mailFile) bool {
		uid, isSdbox := strings.CutPrefix(file.name, maildir.SdboxPrefix)
		mayRefer := isSdbox && uids[uid] || maildir.IsMdboxFile(file.dir, file.name)
		return !mayRefer || f.isDeleted(file.path)
	})
	if len(files) == 0 {
		return nil, nil
	}
	found, used := f.attachmentsOf(ctx, o.Path, files, f.indexesOf([]*life{l}, parts)), map[string]bool{}
	for _, file := range slices.Concat(found.own, found.doubtful) {
		used[file] = true
	}
	return used, found.err
}

// allMailFiles includes those in the other directories of the account's user.
func (f *finder) allMailFiles(ctx context.Context, l *life) ([]mailFile, []doveadm.Leftover, error) {
	files, err := f.mailFiles(ctx, l)
	if err != nil || l.where != inStore {
		return files, nil, err
	}
	parts, err := f.Dovecot.Leftovers(ctx, f.Root()+l.path, f.Root()+l.path)
	if err != nil && !errors.Is(err, doveadm.ErrUndescribed) {
		return nil, nil, err
	}
	for _, part := range parts {
		if hasMessages(part) && part.Own {
			more, err := mailFilesIn(ctx, part.Path)
			if err != nil {
				return nil, nil, err
			}
			files = append(files, more...)
		}
	}
	return files, parts, nil
}

// isDeleted reports whether a file lies in a place that the erasure deletes whole.
func (f *finder) isDeleted(path string) bool {
	return path != "" && slices.ContainsFunc(f.places, func(o *Outside) bool {
		return o.Stays == "" && !o.isShared && mountpoint.Within(path, o.Path)
	})
}
