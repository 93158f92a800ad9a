package trash

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailserver/decompress"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Predecessors returns the removed accounts and domains that an export of the path shows,
// but that a hold on its present directory does not cover by itself.
// With nested, the hold itself covers those that were removed at any depth below its directory.
func (m *Mount) Predecessors(ctx context.Context, nested bool) (dirs []objstore.Ino, _ error) {
	if m.Path == m.Root() {
		return nil, nil
	}
	root, _, err := m.rootTree(ctx)
	if err != nil {
		return nil, err
	}
	for _, d := range root.Dirs {
		covered := !d.Parent.Removed() && d.Parent.Path == m.Path
		if nested {
			covered = mountpoint.Within(d.LiveAncestor().Path, m.Path)
		}
		if m.Concerns(d.Path) && !covered {
			dirs = append(dirs, d.Attr.Ino)
		}
	}
	return dirs, nil
}

// Gaps are the files below a held path that the hold does not protect.
type Gaps struct {
	Uncovered []string // files of mbox, mdbox and Cyrus, separate attachments, and messages outside accounts
	Suspected []string // may be mail: other formats, unreadable files, and links that leave the path
}

// FindGaps changes nothing, and opens no message of an account. It also asks Dovecot for the mail that lies elsewhere.
func (m *Mount) FindGaps(ctx context.Context, dovecot *doveadm.Server, progress func()) (Gaps, error) {
	g := &coverage{protect: func(*os.File) error { return nil }, protectUnopened: func(string) error { return nil }}
	var accounts []string
	w := liveWalk{Mount: m, skipsMail: true, account: func(top *os.File) error { accounts = append(accounts, top.Name()); return nil }}
	if err := g.walk(ctx, w, progress); err != nil {
		return g.Gaps, err
	}
	for _, account := range accounts {
		parts, err := dovecot.Outside(ctx, account, m.Path)
		if err != nil {
			return g.Gaps, fmt.Errorf("ask Dovecot where the mail of %q is: %w", account, err)
		}
		for _, part := range parts {
			if part.IsMail && !slices.Contains(g.Uncovered, part.Path) {
				g.Uncovered = append(g.Uncovered, part.Path)
			}
		}
	}
	return g.Gaps, nil
}

// MarkHeld write-protects the existing messages below a held path.
func (m *Mount) MarkHeld(ctx context.Context, progress func()) (Gaps, error) {
	g := &coverage{protect: markHeld, protectUnopened: func(path string) error { return unix.Lsetxattr(path, objstore.HeldAttr, []byte{1}, 0) }}
	// The mark on an account's top fails unless its leader enforces the hold.
	w := liveWalk{Mount: m, account: func(top *os.File) error { return errors.Join(markHeld(top), top.Sync()) }}
	err := g.walk(ctx, w, progress)
	return g.Gaps, err
}

// coverage sorts the files below a path into messages and Gaps.
type coverage struct {
	Gaps
	protect         func(message *os.File) error
	protectUnopened func(path string) error
}

func (g *coverage) walk(ctx context.Context, w liveWalk, progress func()) error {
	m := w.Mount
	w.unopened = g.markUnopened
	w.file = func(f *os.File) error { progress(); return g.mark(f) }
	w.link = func(path string) {
		if to, err := filepath.EvalSymlinks(path); err == nil && !mountpoint.Within(to, m.Path) {
			g.Suspected = append(g.Suspected, path)
		}
	}
	if err := w.run(ctx, m.Path); err != nil {
		return err
	}
	root, _, err := m.rootTree(ctx)
	if err != nil {
		return err
	}
	for _, f := range root.Files { // a hold retains no file outside accounts
		if mountpoint.Within(f.Path(), m.Path) && !f.IsControl() {
			g.Suspected = append(g.Suspected, f.Path())
		}
	}
	return nil
}

// deliveryHeader matches headers that messages have, and templates for replies do not.
var deliveryHeader = regexp.MustCompile(`(?im)^(Received|Return-Path|Delivered-To|Message-ID|Date): `)

// mark protects a message, or records a file that holds mail in another form.
func (g *coverage) mark(f *os.File) error {
	path := f.Name()
	dir, name := filepath.Base(filepath.Dir(path)), filepath.Base(path)
	if maildir.IsMessagePath(path) || isBucketUpload(path) {
		if ino, err := onmount.InodeOf(path); err != nil || ino.Volume() != objstore.RootVolume {
			return g.protect(f)
		}
		g.Uncovered = append(g.Uncovered, path)
		return nil
	}
	if isCyrusFile(name) {
		g.Uncovered = append(g.Uncovered, path)
		return nil
	}
	if dir == "tmp" || maildir.HasRole(name, maildir.SearchIndex|maildir.Index) { // the cache contains headers
		return nil
	}
	switch head, compressed, err := readHead(f); {
	case onmount.IsMissing(err):
		return err
	case !compressed && strings.HasPrefix(head, merge.MboxStart), maildir.HoldsMdboxMail(dir, name), maildir.HasRole(name, maildir.Attachment):
		g.Uncovered = append(g.Uncovered, path)
	case err != nil, deliveryHeader.MatchString(head):
		g.Suspected = append(g.Suspected, path)
	}
	return nil
}

// isBucketUpload reports whether a file is an object that the leader protects, whatever its key.
func isBucketUpload(path string) bool {
	size, err := unix.Lgetxattr(path, objstore.S3ObjectAttr, nil)
	if err != nil {
		return false
	}
	record := make([]byte, size)
	_, err = unix.Lgetxattr(path, objstore.S3ObjectAttr, record)
	a, statErr := onmount.Lstat(path)
	return err == nil && statErr == nil && volume.IsBucketUpload(record, a.Size)
}

// isCyrusFile also recognizes an empty folder. Cyrus may write its messages in place, so a
// leader cannot tell when one is complete.
func isCyrusFile(name string) bool {
	return name == maildir.CyrusHeader || maildir.IsCyrusMessage(name)
}

// markUnopened is mark for a file that cannot be opened, such as one without a key.
func (g *coverage) markUnopened(path string, _ error) error {
	if !maildir.IsMessagePath(path) && isCyrusFile(filepath.Base(path)) {
		g.Uncovered = append(g.Uncovered, path)
	} else if !maildir.IsMessagePath(path) || len(path) >= mailmerge.MaxPath {
		g.Suspected = append(g.Suspected, path)
	} else if err := g.protectUnopened(path); err != nil {
		return fmt.Errorf("protect %s: %w", path, err)
	}
	return nil
}

// readHead returns the start of a file's text.
func readHead(f *os.File) (head string, compressed bool, _ error) {
	text, format, err := decompress.Reader(f, decompress.SmallWindow)
	if err != nil {
		return "", true, err
	}
	start, err := io.ReadAll(io.LimitReader(text, 4096))
	return string(start), format != decompress.None, err
}
