package mailimport

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/dovecot"
)

const adviceOneByOne = "give Dovecot the settings of the source's server, or import each user's Maildir or export by itself"

// copyCheck finds the accounts in which Dovecot would not show copied files, or would have encrypted them.
// It goes by Dovecot's description of each user, because opening the copies would change their UID lists.
// Only the scan uses it.
type copyCheck struct {
	opt     *Options
	box     *mailbox
	journal *journal
	note    func(Notice)
	codings map[string]codings // by account

	readable  codings // the compressions that Dovecot has read
	unsampled codings // those of users that no running Dovecot knows

	account  string           // of the last entry; the walk finishes one before the next
	user     *dovecot.Mailbox // nil if the account needs no further look
	reasons  map[string]bool  // of the obstacles in its texts
	misfits  bool             // checkPlace has found an obstacle
	sampled  map[string]bool  // the keys and compressions that were tested for this user
	doubts   []Notice         // they come last, so that they hide no other obstacle
	unserved []string         // the accounts in which Dovecot does not look for mail
}

// newCopyCheck returns nil if there is nothing to check.
func newCopyCheck(o *Options, box *mailbox, j *journal, note func(Notice)) *copyCheck {
	if o.Dovecot == nil || o.Store.Point == "" || box.way == throughDoveadm {
		return nil
	}
	return &copyCheck{opt: o, box: box, journal: j, note: note, codings: map[string]codings{}}
}

// check notes the obstacles of each account. The receiver may be nil.
func (c *copyCheck) check(ctx context.Context, e *entry) {
	if c == nil {
		return
	}
	path, isFile := filepath.Join(c.opt.Dst, e.rel), e.kind == fileKind || e.kind == linkKind
	switch {
	case e.kind == mboxKind && c.box.account == "":
		path = filepath.Join(path, "cur", "message")
	case !isFile, folderOfMessage(path) == "" && !maildir.IsDboxFile(path):
		return
	}
	if err := c.enter(ctx, c.opt.Store.AccountOf(path)); err != nil {
		c.user, c.codings[c.account] = nil, unknownCodings
		c.obstacle(e, err)
	}
	if c.user == nil {
		return
	}
	if isFile {
		c.checkTexts(ctx, e)
	}
	if c.misfits {
		return
	}
	if err := c.checkPlace(e, path); err != nil {
		c.misfits = true
		c.obstacle(e, err)
	}
}

func (c *copyCheck) obstacle(e *entry, reason error) { c.once(e, reason, c.note) }

// untested is obstacle for something that cannot be examined.
func (c *copyCheck) untested(e *entry, reason error) {
	c.once(e, reason, func(n Notice) { c.doubts = append(c.doubts, n) })
}

// once notes a reason once for each account. One must not hide another, because --force accepts all.
func (c *copyCheck) once(e *entry, reason error, note func(Notice)) {
	if !c.reasons[reason.Error()] {
		c.reasons[reason.Error()] = true
		note(Notice{Kind: Warning, Path: e.src, Obstacle: true, Reason: reason.Error()})
	}
}

// enter asks Dovecot once for each account.
func (c *copyCheck) enter(ctx context.Context, account string) (err error) {
	if account == c.account {
		return nil
	}
	c.account, c.user, c.misfits = account, nil, false
	c.sampled, c.reasons = map[string]bool{}, map[string]bool{}
	if account == "" {
		return nil
	}
	if c.box.user != nil {
		c.user = c.box.user.Mailbox
	} else if err := c.opt.Dovecot.CheckConf(ctx); err != nil {
		return err
	} else if c.user, err = c.opt.Dovecot.Intended(ctx, account); err != nil {
		return fmt.Errorf("cannot ask Dovecot how it stores this user's mail: %w", err)
	}
	if c.user == nil { // its files are not read
		c.codings[account] = unknownCodings
	}
	if !c.isServed() && c.opt.Dovecot.Runs(ctx) {
		c.unserved = append(c.unserved, account)
	}
	return nil
}

// isServed reports whether Dovecot has the user's mail in the store. It may still serve the source.
func (c *copyCheck) isServed() bool { return c.user != nil && within(c.opt.Store.Point, c.user.Root) }

// finish returns Report.Unconfirmed. The receiver may be nil.
func (c *copyCheck) finish() (unconfirmed string) {
	if c == nil {
		return ""
	}
	for _, n := range c.doubts {
		c.note(n)
	}
	switch {
	case len(c.unserved) > 0:
		return fmt.Sprintf("Dovecot does not look for mail in %s yet, such as %q; point it at the store, and repeat the command with --dry-run to check its settings",
			plural.Count(len(c.unserved), "account", "accounts"), c.unserved[0])
	case c.unsampled&^c.readable != 0:
		return "no running Dovecot has read the compressed mail; start it, and repeat the command with --dry-run to check that it knows the format"
	}
	return ""
}

// checkPlace takes the path that a file of mail will have.
func (c *copyCheck) checkPlace(e *entry, path string) error {
	if e.kind == mboxKind {
		if way, err := c.user.Way(dovecot.AddMail); err != nil {
			return err
		} else if way != dovecot.Files {
			return fmt.Errorf("because of Dovecot's setting %s, import the mail of each user by itself", c.user.Why(dovecot.AddMail))
		}
	}
	isOnePlainMaildir := c.box.user != nil && c.box.way == asFiles // see checkMailbox
	if isOnePlainMaildir || !c.isServed() || c.isPublic(path) {
		return nil
	}
	if _, err := c.user.Way(dovecot.CopyFiles); err != nil {
		return err
	}
	if !c.isInPlace(path) {
		return fmt.Errorf("the user would not see it, because Dovecot has for %s the format %s with the layout %s in %q; %s", c.user.User, c.user.Format, c.user.Layout, c.user.Root, adviceOneByOne)
	}
	if missing := c.missingList(e, path); missing != "" {
		return fmt.Errorf("its folder or keywords would have no names, because the copy would lack %q; %s", missing, adviceOneByOne)
	}
	if !c.user.Stopped && !canRead(c.user, &e.st) {
		return fmt.Errorf("it belongs to user %d, and Dovecot reads the mail of %s as user %d; change the owner of the source or of the copies", e.st.Uid, c.user.User, c.user.UID)
	}
	return nil
}

func (c *copyCheck) isPublic(path string) bool {
	return slices.ContainsFunc(c.user.Shared, func(n dovecot.Namespace) bool { return n.Path != "" && within(n.Path, path) })
}

// isInPlace reports whether Dovecot looks for mail at a path.
func (c *copyCheck) isInPlace(path string) bool {
	m, folder := c.user, folderOfMessage(path)
	if folder == "" {
		isMdbox := filepath.Base(filepath.Dir(path)) == maildir.MdboxStorage
		isOwn := within(m.Root, path) || m.Alt != "" && within(m.Alt, path)
		hasFormat := m.IsDbox() && isMdbox == (m.Format == "mdbox")
		isSpelled := isMdbox || isSpelledFor(m, strings.TrimPrefix(path, m.Root))
		return isOwn && hasFormat && isSpelled
	}
	name, isBelow := strings.CutPrefix(folder, m.Root+"/")
	switch {
	case m.Format != "maildir" && m.Format != "":
		return false
	case folder == m.Inbox:
		return true
	case !isBelow, m.Layout != dovecot.Nested && strings.Contains(name, "/"):
		return false
	}
	return layoutOf(strings.Split(name, "/")[0]) == m.Layout && isSpelledFor(m, name)
}

// isSpelledFor reports whether the name of a folder's directory has the encoding that Dovecot expects.
func isSpelledFor(m *dovecot.Mailbox, name string) bool {
	decoded, isUTF7 := maildir.DecodeName(name)
	if m.UTF8 {
		return !isUTF7 || decoded == name
	}
	return isUTF7
}

// missingList returns a file that Dovecot needs to name a message's folder or keywords, and would not have.
func (c *copyCheck) missingList(e *entry, path string) string {
	var needed []string
	if c.user.Layout == dovecot.Indexed {
		needed = append(needed, c.user.FolderListLog())
	}
	if folder := folderOfMessage(path); folder != "" && mailmerge.ParseName(filepath.Base(path)).HasKeywords() {
		needed = append(needed, filepath.Join(c.user.ControlOf(folder), maildir.KeywordsFile))
	}
	for _, list := range needed {
		comesAlong := within(c.opt.Dst, list) && exists(c.opt.Src+list[len(c.opt.Dst):])
		liesBeside := filepath.Dir(list) == folderOfMessage(path) && exists(filepath.Join(folderOfMessage(e.src), maildir.KeywordsFile))
		if !comesAlong && !liesBeside && !exists(list) {
			return list
		}
	}
	return ""
}

func exists(path string) bool { return unix.Access(path, unix.F_OK) == nil }

func canRead(m *dovecot.Mailbox, st *unix.Stat_t) bool {
	asGroup := st.Gid == m.GID && st.Mode&unix.S_IRGRP != 0
	return st.Uid == m.UID || asGroup || st.Mode&unix.S_IROTH != 0
}
