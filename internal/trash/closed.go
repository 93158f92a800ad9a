package trash

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mountpoint"
	"pillarbox/objstore"
)

// A delivery to a partly restored dbox would take the names of its files and replace its indexes.
// The highest directory that returns with a dbox is therefore closed until its last file is back.

// closedMode and the owner root identify a closed directory, also after an interruption.
const closedMode = unix.S_ISVTX | 0o700

// NoteClosed is for the dry run of a restore that closes an account.
const NoteClosed = "Dovecot cannot open a removed account until all of it is back, and defers its new mail until then"

func isClosed(path string) bool {
	a, err := attrOf(path)
	return err == nil && a.Uid == 0 && a.Mode&^unix.S_ISGID == objstore.ModeDir|closedMode
}

// planClosed finds the directories to close, and those that an interrupted restore has left closed.
func (p *plan) planClosed() {
	p.closed = map[string]*directory{}
	if p.snapshot != nil || p.To.IsSet() || p.tree.volume == objstore.RootVolume {
		return
	}
	seen := map[*directory]bool{}
	visit := func(d *directory, dbox bool) {
		var top *directory
		for ; d != p.tree.top.parent && d.removed(); d = d.parent {
			needed := dbox && !isDboxSubfolder(d.path) && !exists(d.path, ".")
			if needed || isClosed(d.path) {
				top = d
			}
		}
		if top != nil && p.closed[top.path] == nil {
			p.closed[top.path] = top
		}
	}
	for _, j := range p.mail() {
		if d := j.file.dir; !seen[d] && !j.isMessage() {
			seen[d] = true
			visit(d, true)
		}
	}
	for _, d := range p.dirs {
		visit(d, false)
	}
	if visit(p.tree.top, false); p.DryRun && len(p.closed) > 0 {
		p.note(NoteClosed)
	}
}

// isDboxSubfolder reports whether a directory belongs to a folder other than the inbox. Closing it
// would disturb an account that works.
func isDboxSubfolder(path string) bool {
	_, folder, found := strings.Cut(path+"/", "/"+maildir.DboxFolders+"/")
	return found && folder != "" && !strings.HasPrefix(dboxInbox+"/", "/"+maildir.DboxFolders+"/"+folder)
}

// inClosed reports whether only a restore can have created a path.
func (r *restore) inClosed(path string) bool {
	for top := range r.closed {
		if mountpoint.Within(path, top) {
			return true
		}
	}
	return false
}

// makeClosed fails if Dovecot has created the directory since the plan.
func (r *restore) makeClosed(d *directory) (made bool, _ error) {
	err := r.inDir(d.parent.path, func(dir *os.File) error { return unix.Mkdirat(int(dir.Fd()), filepath.Base(d.path), closedMode) })
	switch {
	case err == nil:
		return true, nil
	case !errors.Is(err, unix.EEXIST):
		return false, &os.PathError{Op: "mkdir", Path: d.path, Err: err}
	case !isClosed(d.path):
		return false, errDboxConflict
	}
	return false, nil
}

// reopen must precede the removal of the last entries, without which no restore would find the directories.
func (p *plan) reopen(ctx context.Context) error {
	for path, d := range p.closed {
		if p.made[path] || isClosed(path) {
			err := p.inDir(path, func(dir *os.File) error { return errors.Join(p.copyMetadata(ctx, dir, d.attr), dir.Sync()) })
			if err != nil {
				return fmt.Errorf("restore the owner and mode of %q: %w", path, err)
			}
		}
		delete(p.closed, path)
	}
	return nil
}

// explainClosed adds the consequence of a failed restore to its error.
func (p *plan) explainClosed(err error) error {
	for path := range p.closed {
		if isClosed(path) {
			return fmt.Errorf("%w; %q stays closed, and its new mail is deferred, until you repeat the command", err, path)
		}
	}
	return err
}
