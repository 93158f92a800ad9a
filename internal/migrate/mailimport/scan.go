package mailimport

import (
	"context"
	"path/filepath"
	"strings"

	"pillarbox/internal/core/maildir"
)

// NoticeKind says what happened to the file of a Notice.
type NoticeKind string

// The kinds of notice.
const (
	Skipped     NoticeKind = "skipped"
	Unconverted NoticeKind = "unconverted" // copied as it is
	Warning     NoticeKind = "warning"
	Label       NoticeKind = "label"   // a label of Gmail becomes a folder
	Special     NoticeKind = "special" // a folder gets the name that the mail server has for its use
	Private     NoticeKind = "private" // copies have lost rights for the group or for others
	Extra       NoticeKind = "extra"   // in the destination; see Options.Delete
	Deleted     NoticeKind = "deleted" // from the destination
)

// Notice is something that the admin should check.
type Notice struct {
	Kind   NoticeKind `json:"kind"`
	Path   string     `json:"path"`
	Line   int        `json:"line,omitempty"`
	Reason string     `json:"reason"`
	// Obstacle means that users would share an account or a Maildir, would not see the mail, or could read that of others. See Options.Refuse.
	// It also marks a folder in use that cannot take a copy, for which the import is always refused.
	Obstacle bool `json:"obstacle,omitempty"`
}

// Mailbox is a folder that the source has.
type Mailbox struct {
	Format      string `json:"format"`
	Folder      string `json:"folder"`             // as an IMAP client shows it
	Messages    *int64 `json:"messages,omitempty"` // nil for dbox, whose index has the number
	Source      string `json:"source"`
	Destination string `json:"destination"`
}

func (r *run) note(n Notice) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rep.Notices = append(r.rep.Notices, n)
}

// scan counts the source, finds its twins, and collects the notices about it.
func (r *run) scan(ctx context.Context, clashes *clashes, copies *copyCheck) error {
	fail := func(err error) {
		if r.opt.DryRun || r.box.way == throughDoveadm { // otherwise the copy reports it
			r.failed(err)
		}
	}
	r.twins = newTwins(destination{dst: r.opt.Dst, root: r.dst(r.only), delete: r.opt.Delete, j: r.j, target: r.target}, &r.box, r.opt.Store, r.note)
	counts := map[string]*int64{} // of the Maildirs, in a dry run
	w := r.newWalker(ctx, fail, func(e *entry) error {
		r.countEntry(e)
		copies.check(ctx, e)
		if r.opt.DryRun {
			r.listMailbox(e, counts)
		}
		if err := r.compareWithFiles(ctx, e, clashes); err != nil || e.kind != mboxKind {
			return err
		}
		if err := r.scanMbox(ctx, e, fail); err != nil && (e.src == r.opt.Src && e.emls == nil || ctx.Err() != nil) {
			return err
		} else if err != nil {
			fail(err)
		}
		return nil
	})
	w.note, w.scans = r.note, true
	if err := w.run(); err != nil {
		return err
	}
	if w.skippedFiles && r.rep.Files+r.rep.Mboxes+r.rep.EmlFiles == 0 {
		r.note(Notice{Kind: Warning, Path: r.opt.Src, Obstacle: true, Reason: noMailAdvice})
	}
	r.rep.Unconfirmed = copies.finish()
	err := r.twins.finish(ctx)
	r.rep.Twins, r.rep.Moved = int64(len(r.twins.present)), int64(len(r.twins.misplaced))
	return err
}

// compareWithFiles looks for an entry's clashes and twins, unless only Dovecot can read the destination.
func (r *run) compareWithFiles(ctx context.Context, e *entry, clashes *clashes) error {
	if r.box.way == throughDoveadm {
		return nil
	}
	clashes.check(e)
	if beginsMaildir := e.isMaildir && !e.inMaildir; beginsMaildir || e.kind == mboxKind {
		if err := r.twins.enter(ctx, r.dst(e.rel)); err != nil {
			return err
		}
	}
	if e.inMaildir && (e.kind == fileKind || e.kind == linkKind) {
		r.twins.offerFile(e)
	}
	return nil
}

const noMailAdvice = "it has no Maildir, mbox or .eml file; unpack or convert the export first"

func (r *run) countEntry(e *entry) {
	switch c := &r.rep; e.kind {
	case dirKind:
		c.Directories++
	case fileKind:
		c.Files++
		c.Bytes += e.bytes()
	case linkKind:
		c.HardLinks++
		if r.opt.Store.AccountOf(r.dst(e.rel)) != r.opt.Store.AccountOf(r.dst(e.first)) {
			c.SplitBytes += e.st.Size
		}
	case symlinkKind:
		c.Symlinks++
		r.checkLinkTarget(e)
	case lockKind:
		c.LocksLeft++
		r.note(Notice{Kind: Skipped, Path: e.src, Reason: "a lock file"})
		return
	case specialKind:
		c.Special++
		r.note(Notice{Kind: Skipped, Path: e.src, Reason: "a socket, pipe or device"})
		return
	case partsKind:
		if _, ok := maildir.DecodeName(filepath.Base(e.rel)); !ok && isDotted(e.rel) && r.box.way != throughDoveadm {
			r.note(Notice{Kind: Warning, Path: e.src, Reason: "the name is not modified UTF-7, so Dovecot can open the folder only with the UTF-8 option of mail_location"})
		}
		return
	case mboxKind, inboxKind:
		r.checkInAccount(e)
		return
	}
	if e.kind != dirKind && r.box.folders != nil {
		r.box.planCopy(r.dst(e.rel))
	}
	if r.box.way == throughDoveadm {
		noteUndelivered(e, r.note)
		return
	}
	if e.inMaildir && filepath.Base(e.rel) != filepath.Base(e.src) && e.kind != dirKind {
		r.rep.Renamed++
	}
	if e.kind != dirKind && !r.opt.NoConvert && (!e.inMaildir || e.besideCur) {
		if reason := whyUnconverted(e); reason != "" {
			r.note(Notice{Kind: Unconverted, Path: e.src, Reason: reason, Obstacle: r.box.top != "" && isStrayMail(e)})
		}
	}
}

// listMailbox adds the Maildir and dbox folders to the report.
func (r *run) listMailbox(e *entry, counts map[string]*int64) {
	box := Mailbox{Source: e.src, Destination: r.dst(e.rel)}
	parent := filepath.Dir(e.src)
	switch {
	case e.kind == partsKind:
		box.Format, box.Folder, box.Messages = "Maildir", displayName(filepath.Base(e.rel)), new(int64)
		counts[e.src+"/cur"], counts[e.src+"/new"] = box.Messages, box.Messages
	case e.kind == dirKind && filepath.Base(e.src) == maildir.DboxMails:
		_, name, _ := strings.Cut(parent, "/"+maildir.DboxFolders+"/")
		box.Format, box.Folder = "dbox", displayName("."+name)
	default:
		if n := counts[parent]; n != nil && (e.kind == fileKind || e.kind == linkKind || e.kind == symlinkKind) {
			*n++
		}
		return
	}
	r.rep.Mailboxes = append(r.rep.Mailboxes, box)
}
