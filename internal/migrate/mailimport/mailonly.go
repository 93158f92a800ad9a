package mailimport

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/migrate/uncached"
)

// Only mail enters a user's mailbox. Other files would take the user's quota, and no mail program could delete them.

// isNotMail reports whether an entry outside a Maildir stays out of the mailbox.
func (w *walker) isNotMail(e *entry) bool {
	if !w.mailOnly || e.inMaildir || e.inDbox {
		return false
	}
	switch e.st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		list, _ := uncached.ReadDir(e.src) // leaveOut reports errors
		return !isMaildir(e.src, list) && !HoldsMail(e.src)
	case unix.S_IFREG:
		return !isServerFile(e.src) && filepath.Base(e.src) != maildir.SubscriptionsFile
	}
	return false
}

// leftOut describes a file or a directory that is not imported.
type leftOut struct {
	notices      []Notice
	files, bytes int64
	hasMail      bool // converted or not
}

// leaveOut names an entry for which isNotMail holds. Only the scan needs that.
func (w *walker) leaveOut(e *entry) {
	if !w.scans {
		return
	}
	for _, n := range w.survey(e).notices {
		w.skippedFiles = true
		w.note(n)
	}
}

// survey gives a directory without any mail one notice, instead of one for each file.
func (w *walker) survey(e *entry) (found leftOut) {
	if e.st.Mode&unix.S_IFMT != unix.S_IFDIR {
		n := skippedFile(e)
		return leftOut{[]Notice{n}, 1, e.st.Size, n.Obstacle}
	}
	list, err := uncached.ReadDir(e.src)
	if err != nil {
		w.fail(fmt.Errorf("read a directory: %w", err))
	}
	found.hasMail = isMaildir(e.src, list)
	for _, d := range list {
		child, err := entryAt(filepath.Join(e.src, d.Name()))
		switch {
		case err != nil:
			w.fail(err)
		case w.converted[child.src]:
			found.hasMail = found.hasMail || !isClutter(d.Name())
		default:
			below := w.survey(child)
			found.notices = append(found.notices, below.notices...)
			found.files, found.bytes, found.hasMail = found.files+below.files, found.bytes+below.bytes, found.hasMail || below.hasMail
		}
	}
	if !found.hasMail && found.files > 1 {
		reason := fmt.Sprintf("not mail: %s, %s", plural.Count(found.files, "file", "files"), humanize.IBytes(uint64(found.bytes)))
		found.notices = []Notice{{Kind: Skipped, Path: e.src, Reason: reason}}
	}
	return found
}

// skippedFile is an obstacle if the user would miss mail.
func skippedFile(e *entry) Notice {
	n := Notice{Kind: Skipped, Path: e.src, Reason: whyUnconverted(e)}
	name := filepath.Base(e.src)
	isFolder := isInbox(name) || name == "mbox" || mboxName(name) != uncompressedName(name) || unix.Access(e.src+".msf", unix.F_OK) == nil
	switch {
	case e.st.Mode&unix.S_IFMT == unix.S_IFREG && isStrayMail(e):
		n.Obstacle = true
	case n.Reason == notMbox && isFolder:
		n.Reason, n.Obstacle = `it is named like a mail folder, but does not begin with a line "From "; repair its start`, true
	case n.Reason == notMbox || n.Reason == "":
		n.Reason = "not mail"
	}
	return n
}

// otherProducts returns the names of the directories that a Takeout has beside its mail. Their files, such
// as an empty one in Drive, are no folders.
func (w *walker) otherProducts(l *listing) (names []string) {
	if !w.mailOnly || filepath.Base(l.path) != "Takeout" && !l.has("archive_browser.html") {
		return nil
	}
	hasGmail := false
	for _, d := range l.entries {
		if d.IsDir() && holdsTakeout(filepath.Join(l.path, d.Name())) {
			hasGmail = true
		} else if d.IsDir() {
			names = append(names, d.Name())
		}
	}
	if !hasGmail {
		return nil
	}
	return names
}

func holdsTakeout(dir string) bool {
	list, _ := uncached.ReadDir(dir) // it is then named as left out
	return slices.ContainsFunc(list, func(d fs.DirEntry) bool {
		if !d.Type().IsRegular() || mboxName(d.Name()) == d.Name() {
			return false
		}
		c, err := sniff(filepath.Join(dir, d.Name()))
		return c.takeout || err != nil // the walk reports the error
	})
}
