package objects

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// This file recognizes mail, which only a grant makes accessible. docs/guides/s3.md
// states the rule. Reads enforce it in Bucket.load, writes in Writer.checkKey.

// ErrMail reports a file that is hidden from the caller. It wraps NotFound
// because a hidden file must look like a missing one.
var ErrMail = fmt.Errorf("mail requires a grant: %w", objstore.NotFound)

var (
	// mailboxNames are the directory names that identify a mailbox.
	mailboxNames = []string{"Maildir", "mdbox", "sdbox", maildir.DboxMails, maildir.MboxIndexes}
	// mailboxLayouts identify a mailbox by two of its subdirectories.
	mailboxLayouts = []struct {
		dir    string
		beside []string
	}{{"cur", []string{"new", "tmp"}}, {maildir.DboxFolders, []string{maildir.MdboxStorage}}}

	// mboxStart matches the separator line that starts an mbox file.
	mboxStart = regexp.MustCompile(`^From [^\n]*\d\d:\d\d`)
)

// mboxProbe is the number of bytes that mboxStart is matched against.
const mboxProbe = 512

// hasDomainName reports whether a mail server could take the bucket for a domain's directory.
func (b *Bucket) hasDomainName() bool { return strings.Contains(b.Name, ".") }

// steersDelivery reports whether a mail server would obey a file in a home.
func steersDelivery(key string) bool {
	name := path.Base(key)
	return slices.ContainsFunc(maildir.DeliveryFiles, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// IsMailFile recognizes Maildir messages, mdbox storage, indexes and UID lists by their
// keys, even if the rest of the mailbox is missing.
func IsMailFile(key string) bool {
	parent, name := path.Split(key)
	dir := path.Base(parent)
	isMessage := maildir.IsPart(dir) && maildir.SuggestsMaildir(name)
	return isMessage || maildir.IsMdboxFile(dir, name) || maildir.HasRole(name, maildir.Index|maildir.UIDs)
}

// isMail reports whether a file is mail.
func (b *Bucket) isMail(ctx context.Context, v *Version) (bool, error) {
	if !isFile(&v.Attr) || v.Marker {
		return false, nil
	}
	if uploaded, err := b.uploaded(ctx, v); uploaded || err != nil {
		return false, err
	}
	if b.domain || IsMailFile(v.Key) {
		return true, nil
	}
	if markers, err := b.mailboxMarkers(ctx, v.Key); len(markers) > 0 || err != nil {
		return true, err
	}
	return b.isMbox(ctx, &v.Attr)
}

// uploaded reports whether a file is an unmodified upload to this bucket, or a
// copy of an upload by the bucket's owner.
func (b *Bucket) uploaded(ctx context.Context, v *Version) (bool, error) {
	switch {
	case v.Foreign || b.Rec.Owner == "":
		return false, nil
	case v.Bucket != 0:
		return v.Bucket == b.Dir || v.Owner == b.Rec.Owner, nil
	case v.Grants == nil && b.Rec.Ownership != OwnerEnforced:
		// Older gateways set neither field. Their uploads have an ACL; the
		// records in which they cache an ETag do not.
		return false, nil
	case v.Dir == b.Dir:
		return true, nil
	}
	return madeByGateway(ctx, b.NS, v.Dir)
}

// madeByGateway reports whether an S3 request created a directory.
func madeByGateway(ctx context.Context, ns Namespace, dir objstore.Ino) (bool, error) {
	// A concurrent request can replace either attribute with the other.
	for _, name := range []string{implicitAttr, ObjectAttr, implicitAttr} {
		if _, err := ns.GetXattr(ctx, dir, name); !errors.Is(err, objstore.NoAttr) {
			return err == nil, err
		}
	}
	return false, nil
}

// markerCache holds the last result of mailboxMarkers, which a listing needs for
// each file of a directory.
type markerCache struct {
	valid   bool
	dir     string
	markers []objstore.Attr
}

// mailboxMarkers returns the directories that show a key to be inside a mailbox.
func (b *Bucket) mailboxMarkers(ctx context.Context, key string) ([]objstore.Attr, error) {
	path := key[:strings.LastIndexByte(key, '/')+1]
	if b.markers.valid && b.markers.dir == path {
		return b.markers.markers, nil
	}
	markers, err := b.markersIn(ctx, "", objstore.Attr{Ino: b.Dir})
	if err != nil {
		return nil, err
	}
	parts, _, _ := nicePath(path)
	dir := b.Dir
	for _, name := range parts {
		a, ok, err := subdirectory(ctx, b.NS, dir, name)
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		found, err := b.markersIn(ctx, name, a)
		if err != nil {
			return nil, err
		}
		markers, dir = append(markers, found...), a.Ino
	}
	b.markers = markerCache{true, path, markers}
	return markers, nil
}

// markersIn returns the directories that show dir to be a mailbox. In a bucket that a mail server
// could use as a domain, the whole home around a mailbox counts too.
func (b *Bucket) markersIn(ctx context.Context, name string, dir objstore.Attr) ([]objstore.Attr, error) {
	markers, err := markersOf(ctx, b.NS, name, dir)
	if err != nil || !b.hasDomainName() || dir.Nlink == 2 { // no subdirectories
		return markers, err
	}
	for _, name := range maildir.UsualRootNames {
		mailbox, ok, err := subdirectory(ctx, b.NS, dir.Ino, name)
		var found []objstore.Attr
		if ok {
			found, err = markersOf(ctx, b.NS, name, mailbox)
		}
		if err != nil {
			return nil, err
		}
		// An uploaded mailbox does not make a home.
		if live, err := madeThroughMount(ctx, b.NS, found); err != nil {
			return nil, err
		} else if live {
			markers = append(markers, found...)
		}
	}
	return markers, nil
}

// markersOf returns the directories that show dir to be a mailbox.
func markersOf(ctx context.Context, ns Namespace, name string, dir objstore.Attr) ([]objstore.Attr, error) {
	markers, err := layoutMarkers(ctx, ns, dir.Ino)
	if slices.Contains(mailboxNames, name) {
		markers = append(markers, dir)
	}
	return markers, err
}

// layoutMarkers returns the subdirectories of dir that match mailboxLayouts.
func layoutMarkers(ctx context.Context, ns Namespace, dir objstore.Ino) (markers []objstore.Attr, _ error) {
	for _, layout := range mailboxLayouts {
		first, ok, err := subdirectory(ctx, ns, dir, layout.dir)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		for _, name := range layout.beside {
			second, ok, err := subdirectory(ctx, ns, dir, name)
			if err != nil {
				return nil, err
			}
			if ok {
				markers = append(markers, first, second)
			}
		}
	}
	return markers, nil
}

func subdirectory(ctx context.Context, ns Namespace, dir objstore.Ino, name string) (a objstore.Attr, ok bool, err error) {
	a, err = ns.Lookup(ctx, dir, name)
	if IsGone(err) {
		return a, false, nil
	}
	return a, err == nil && a.IsDir(), err
}

// markDelay is how long a gateway may take to mark a directory that it created.
const markDelay = 2 * time.Second

// madeThroughMount reports whether any of the directories was created through a
// mount. It waits for a new directory that a concurrent upload may be about to mark.
func madeThroughMount(ctx context.Context, ns Namespace, dirs []objstore.Attr) (bool, error) {
	for _, a := range dirs {
		deadline := time.Now()
		if a.Mode&0o777 == 0o700 {
			deadline = deadline.Add(min(markDelay, markDelay-time.Since(time.Unix(0, a.Ctime))))
		}
		for {
			ours, err := madeByGateway(ctx, ns, a.Ino)
			if ours || IsGone(err) {
				break
			}
			if err != nil || !time.Now().Before(deadline) {
				return true, err
			}
			time.Sleep(markDelay / 100)
		}
	}
	return false, nil
}

// checkUpload refuses an upload that would replace mail or add a file to a
// mailbox that was created through a mount.
func (b *Bucket) checkUpload(ctx context.Context, key string) error {
	if b.showMail {
		return nil
	}
	denied := FailWith("AccessDenied", "This key belongs to a mailbox. Writing to it requires a grant from the administrator.")
	if b.domain {
		return denied
	}
	if b.hasDomainName() && steersDelivery(key) {
		return FailWith("AccessDenied", "A mail server would obey this file if the bucket became a mail domain. Use a bucket without a dot in its name.")
	}
	markers, err := b.mailboxMarkers(ctx, key)
	if err != nil {
		return err
	}
	live, err := madeThroughMount(ctx, b.NS, markers)
	if err != nil {
		return err
	}
	if live {
		return denied
	}
	p, err := b.Find(ctx, key)
	if err == nil && p.exists() {
		_, err = b.load(ctx, key, p)
	}
	switch {
	case errors.Is(err, ErrMail):
		return denied
	case IsGone(err):
		return nil
	}
	return err
}

// holdsMailbox reports whether a tree contains a mailbox created through a mount.
func holdsMailbox(ctx context.Context, ns Namespace, name string, dir objstore.Attr) (bool, error) {
	markers, err := markersOf(ctx, ns, name, dir)
	if err != nil {
		return false, err
	}
	if live, err := madeThroughMount(ctx, ns, markers); live || err != nil {
		return live, err
	}
	var names []string
	err = ReadDir(ctx, ns, dir.Ino, false, func(e objstore.DirEntry) bool {
		names = append(names, e.Name)
		return true
	})
	if err != nil && !IsGone(err) {
		return false, err
	}
	for _, name := range names {
		sub, found, err := subdirectory(ctx, ns, dir.Ino, name)
		if found {
			found, err = holdsMailbox(ctx, ns, name, sub)
		}
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// isMbox reports whether a file starts like an mbox.
func (b *Bucket) isMbox(ctx context.Context, a *objstore.Attr) (bool, error) {
	if a.Size == 0 {
		return false, nil
	}
	id := contentID{a.Ino, a.Size, a.Mtime}
	if mbox, ok := b.mboxes.get(id); ok {
		return mbox, nil
	}
	var head []byte
	if err := (Piece{attr: *a, N: min(a.Size, mboxProbe)}).Read(ctx, b.NS, func(p []byte) error { head = append(head, p...); return nil }); err != nil {
		return false, err
	}
	mbox := mboxStart.Match(head)
	b.mboxes.put(id, mbox)
	return mbox, nil
}

// contentID identifies one state of a file's contents.
type contentID struct {
	ino   objstore.Ino
	size  uint64
	mtime int64
}

// mboxCache holds results of isMbox, so that repeated listings read no file data.
type mboxCache struct {
	mu    sync.Mutex // a leaf
	files map[contentID]bool
}

const mboxCacheSize = 1 << 18

func (c *mboxCache) get(id contentID) (mbox, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mbox, ok = c.files[id]
	return mbox, ok
}

func (c *mboxCache) put(id contentID, mbox bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.files == nil || len(c.files) >= mboxCacheSize {
		c.files = map[contentID]bool{}
	}
	c.files[id] = mbox
}
