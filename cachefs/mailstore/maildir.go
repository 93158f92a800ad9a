package mailstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"time"
	"unicode"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// DeliverOptions configure [Store.Deliver].
type DeliverOptions struct {
	// Folder is a Maildir++ folder as it is named on disk, without the leading dot:
	// "Junk", or "Archive.2026" for a subfolder. Dovecot expects modified UTF-7 by
	// default. "" and "INBOX" mean the Maildir itself.
	Folder string
	// Owner owns the message and any directories created for it. Each defaults to the
	// owner and group of its parent directory.
	Owner *Owner
}

// Deliver adds the message in r to a Maildir and returns the new file's name from
// the root of the store. The message is stored unchanged and is durable on return.
// It is written without a name, so nothing appears in tmp. opt may be nil.
//
// Deliver creates a missing Maildir, with mode 0700, and a missing folder. It does
// not create the Maildir's parent, so an unknown account gives fs.ErrNotExist.
// Folders and messages take their permissions from the Maildir.
//
// A failed delivery leaves no message. If an outage interrupts the last step, Deliver
// tries to remove the message, for up to [Options.Timeout]. Should that fail too, the
// error says so, and a retry may deliver a duplicate.
// Cancellation and errors from r are handled as in [Store.Put].
func (s *Store) Deliver(ctx context.Context, maildir string, r io.Reader, opt *DeliverOptions) (string, error) {
	name, err := s.deliver(ctx, maildir, r, cmp.Or(opt, &DeliverOptions{}))
	return name, pathError("deliver", maildir, err)
}

func (s *Store) deliver(ctx context.Context, maildir string, r io.Reader, opt *DeliverOptions) (string, error) {
	folder, err := folderDir(opt.Folder)
	if err = cmp.Or(err, opt.Owner.validate(), validateInput(r)); err != nil {
		return "", err
	}
	var u *upload
	err = s.use(ctx, func() error {
		parent, base, err := s.resolveParent(ctx, maildir)
		if err != nil {
			return err
		}
		u, err = s.beginMessage(ctx, parent, base, folder, opt.Owner)
		return mailboxError(err)
	})
	if err != nil {
		return "", err
	}
	defer s.release(u.handle)
	if err := u.fill(r); err != nil {
		return "", err
	}
	name := messageName(time.Now(), hostname(), u.size)
	if err := s.use(ctx, func() error { return s.publishMessage(ctx, u, name) }); err != nil {
		return "", err
	}
	return path.Join(maildir, folder, "new", name), nil
}

// mailboxError keeps a folder that vanishes during a delivery from looking like an
// unknown account.
func mailboxError(err error) error {
	if objstore.Gone(err) {
		return temporary(fmt.Errorf("a mailbox directory was removed or is a broken link: %w", err))
	}
	return err
}

// beginMessage completes the Maildir and its folder, and creates a file for new. The
// commit of that file also makes the directories durable.
func (s *Store) beginMessage(ctx context.Context, parent location, base, folder string, owner *Owner) (*upload, error) {
	box, err := s.ensureDir(ctx, parent, base, 0o700, owner)
	if err != nil {
		return nil, err
	}
	dirMode, fileMode := box.attr().Mode&0o777, box.attr().Mode&0o666
	newDir, err := s.ensureMailbox(ctx, box, dirMode, owner)
	if err == nil && folder != "" {
		if box, err = s.ensureDir(ctx, box, folder, dirMode, owner); err != nil {
			return nil, err
		}
		if newDir, err = s.ensureMailbox(ctx, box, dirMode, owner); err == nil {
			err = s.markFolder(ctx, box, fileMode, owner)
		}
	}
	if err != nil {
		return nil, err
	}
	return s.beginUpload(ctx, newDir.attr(), fileMode, owner)
}

// ensureMailbox creates the subdirectories of a mailbox and returns new.
func (s *Store) ensureMailbox(ctx context.Context, box location, mode uint32, owner *Owner) (location, error) {
	var newDir location
	// Dovecot takes a directory with cur for a complete mailbox.
	for _, name := range maildir.Parts {
		sub, err := s.ensureDir(ctx, box, name, mode, owner)
		if err != nil {
			return nil, err
		}
		if name == "new" {
			newDir = sub
		}
	}
	return newDir, nil
}

// markFolder creates the empty file that identifies a Maildir++ folder.
func (s *Store) markFolder(ctx context.Context, box location, mode uint32, owner *Owner) error {
	const marker = maildir.FolderMarkerFile
	_, err := s.files.Lookup(ctx, box.ino(), marker)
	if errors.Is(err, objstore.NotFound) {
		_, err = s.files.Make(ctx, newInode(box.attr(), marker, objstore.ModeRegular|mode, owner))
	}
	if errors.Is(err, objstore.Exist) {
		return nil
	}
	return err
}

// publishMessage names a message. If the outcome is unknown it removes the name
// again, because the sender will retry.
func (s *Store) publishMessage(ctx context.Context, u *upload, name string) error {
	err := u.publish(name, 0)
	if uncertain(err) && !s.withdraw(ctx, u, name) {
		err = fmt.Errorf("the message may have been delivered: %w", err)
	}
	return dataError(err)
}

// withdraw removes a message's name, and reports whether the message is known to be
// gone. It waits up to one timeout for the cluster to return.
func (s *Store) withdraw(ctx context.Context, u *upload, name string) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.timeout)
	defer cancel()
	for range attempts(ctx) {
		losses := s.losses(u.dir.Volume())
		err := s.files.Remove(ctx, objstore.Remove{Parent: u.dir, Name: name, Only: u.handle.Ino()})
		if err == nil || objstore.Gone(err) {
			err = s.files.SyncDir(ctx, u.dir, losses)
		}
		if err == nil {
			// A mail reader may have moved the message to cur.
			a, err := s.files.GetAttr(ctx, u.handle.Ino())
			return err == nil && a.Nlink == 0 || objstore.Gone(err)
		}
		if !uncertain(err) {
			break
		}
	}
	return false
}

// folderDir returns the directory of a Maildir++ folder, or "" for the inbox.
func folderDir(folder string) (string, error) {
	switch {
	case folder == "" || strings.EqualFold(folder, "INBOX"):
		return "", nil
	case len(folder) >= objstore.MaxName:
		return "", objstore.NameTooLong
	case strings.Contains(folder, "/") || strings.ContainsFunc(folder, unicode.IsControl):
		return "", invalid(fmt.Sprintf("folder %q contains a slash or a control character; separate levels with dots", folder))
	case slices.Contains(strings.Split(folder, "."), ""):
		return "", invalid(fmt.Sprintf("folder %q has a leading, trailing or double dot", folder))
	}
	return "." + folder, nil
}

func hostname() string {
	host, _ := os.Hostname() // names are unique without it
	return cmp.Or(host, "localhost")
}

// messageName returns a unique Maildir file name. Dovecot orders new mail by the
// seconds and microseconds, and reads the size from S.
func messageName(now time.Time, host string, size uint64) string {
	host = strings.Map(func(r rune) rune {
		if r > ' ' && r <= '~' && !strings.ContainsRune(`/:,\`, r) {
			return r
		}
		return '_'
	}, host[:min(len(host), 64)])
	return fmt.Sprintf("%d.M%06dP%dR%016x.%s,S=%d", now.Unix(), now.Nanosecond()/1000, os.Getpid(), rand.Uint64(), host, size)
}
