package fusefs

import (
	"context"
	"regexp"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/cachefs"
	"pillarbox/internal/core/filecopy"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// Accounts share no inodes, but tar, rsync, cp and restic skip a file whose link fails. A link
// of a Maildir message into another account therefore stores a copy. A message never changes, so
// the copy serves as well. Other files may be written or locked through either name, and keep EXDEV.

// rsyncTemporary matches .NAME.NUMBER, under which rsync links a file before it replaces an existing one.
var rsyncTemporary = regexp.MustCompile(`^\.(.+)\.[0-9]+$`)

// copyForLink returns an unnamed copy that takes the source's place in a link across accounts.
// It fails with objstore.CrossVolume unless the link would create a Maildir message.
func copyForLink(ctx context.Context, fs *cachefs.FS, c objstore.Link) (*cachefs.Handle, error) {
	isMessage, err := namesMaildirMessage(ctx, fs, c.Parent, c.Name)
	if err != nil {
		return nil, err
	}
	if !isMessage {
		return nil, objstore.CrossVolume
	}
	src, err := fs.GetAttr(ctx, c.Ino)
	if err != nil {
		return nil, err
	}
	if src.Mode&objstore.ModeType != objstore.ModeRegular || src.Nlink == 0 {
		return nil, objstore.CrossVolume
	}
	return filecopy.Unnamed(ctx, fs, src, fs, c.Parent)
}

// copyForDovecot is copyForLink for Dovecot's link into tmp, which delivers a message to a further recipient or
// copies it to a shared folder. After objstore.CrossVolume, Dovecot writes a copy itself. That is cheaper for a small message.
func copyForDovecot(ctx context.Context, fs *cachefs.FS, uid uint32, c objstore.Link) (*cachefs.Handle, error) {
	src, err := fs.GetAttr(ctx, c.Ino)
	if err != nil {
		return nil, err
	}
	isOwnMessage := src.IsRegular() && src.Nlink > 0 && src.Uid == uid // the copy keeps the owner
	if !isOwnMessage || src.Size < minDovecotCopy {
		return nil, objstore.CrossVolume
	}
	data, err := fs.CopySource(ctx, src)
	if err != nil || data == nil { // Dovecot's own read reports the error
		return nil, objstore.CrossVolume
	}
	return filecopy.FromMemory(ctx, fs, src, data, c.Parent)
}

// minDovecotCopy is the size from which a message's writes cost more than the further commit of a copy.
const minDovecotCopy = 256 << 10

// copyAcrossAccounts chooses between copyForLink and copyForDovecot.
func (r *raw) copyAcrossAccounts(ctx context.Context, by fuse.Caller, c objstore.Link) (*cachefs.Handle, error) {
	if maildir.BeginsLikeMessage(c.Name) && maildir.IsIncomingName(c.Name) {
		dir, err := r.fs.NameAmong(ctx, c.Parent, "tmp")
		if err != nil {
			return nil, err
		}
		if dir != "" && r.callers.Identify(by.Pid).IsDovecot() {
			return copyForDovecot(ctx, r.fs, by.Uid, c)
		}
	}
	return copyForLink(ctx, r.fs, c)
}

// untilKilled returns a context that ends if a signal kills the caller. Other signals must not
// fail a link, because programs do not repeat it.
func (r *raw) untilKilled(thread uint32) (context.Context, context.CancelFunc) {
	const interval = 50 * time.Millisecond
	ctx, stop := context.WithCancel(r.ctx)
	if r.callers.IsKilled(thread) { // more likely, it is in a PID namespace that the mount does not see
		return ctx, stop
	}
	go func() {
		defer stop()
		for wait.Sleep(ctx, interval) == nil {
			if r.callers.IsKilled(thread) {
				return
			}
		}
	}()
	return ctx, stop
}

// namesMaildirMessage reports whether a file of this name is a Maildir message, or becomes one
// when rsync renames it. The Maildir's other directories need not exist yet.
func namesMaildirMessage(ctx context.Context, fs *cachefs.FS, dir objstore.Ino, name string) (bool, error) {
	if match := rsyncTemporary.FindStringSubmatch(name); match != nil {
		name = match[1]
	}
	dirName, err := fs.NameAmong(ctx, dir, maildir.MessageParts...)
	return maildir.IsMaildirMessage(dirName, name), err
}
