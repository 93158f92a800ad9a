package rescue

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// saveFiles copies the files that cannot be merged into one directory. Dovecot can import an
// mdbox or sdbox only with all its files, so those are saved whole, or not at all.
func (a *account) saveFiles(ctx context.Context) error {
	if len(a.unsaved) == 0 {
		return nil
	}
	if err := a.locate(ctx); err != nil {
		return err
	}
	all, changed, wanted := findDboxes(a.nodes), dboxes{}, map[*node]bool{}
	for _, n := range a.unsaved {
		switch box := all.around(n); {
		case n.name == maildir.KeywordsFile && !a.removed && !a.damaged[n] && a.isFolder(ctx, n.parent): // merged with the messages
		case a.hasAtSamePath(ctx, n, box != nil && recordsMail(n)):
		case box == nil:
			wanted[n] = true
		case !recordsMail(n):
			wanted[n] = !isDboxMetadata(n)
		case changed[box] == "" && !a.outdated(ctx, n):
			changed[box] = all[box]
		}
	}
	files := slices.DeleteFunc(slices.Clone(a.nodes), func(n *node) bool {
		inChangedBox := n.isFile() && changed.around(n) != nil && !strings.HasSuffix(n.name, maildir.LockSuffix)
		return !wanted[n] && !inChangedBox
	})
	set := newSaveSet(files, changed)
	dir, files, err := a.saveDir(ctx, set)
	if err != nil {
		return err
	}
	lacking := slices.DeleteFunc(slices.Clone(files), func(n *node) bool { return a.hasCopy(ctx, n, a.moved(n, dir)) })
	return a.runSteps(ctx, lacking, merge.Steps{Apply: func(ctx context.Context) error { return a.saveInto(ctx, dir, files, set, changed) }})
}

// saveInto copies some files of a set, and records its dboxes.
func (a *account) saveInto(ctx context.Context, dir *node, files []*node, set saveSet, changed dboxes) error {
	complete := true
	for _, n := range files {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		err := a.save(ctx, n, a.moved(n, dir))
		a.settle(n, err)
		complete = complete && err == nil
	}
	for _, n := range set.files {
		if a.damaged[n] && a.settled[n.version()] { // a mail server may be writing to it
			a.fail(a.moved(n, a.target).path(), fmt.Errorf("it is damaged in the store; stop the user's sessions and deliveries, and replace it with a copy of %q", a.moved(n, dir).path()), false)
		}
	}
	if len(files) > 0 {
		a.noteBucket(ctx, dir, files)
	}
	for box, format := range changed {
		a.note(&a.report.Imports, Mailbox{format, a.moved(box, dir).path()})
	}
	if !complete || len(changed) == 0 || a.opt.DryRun {
		return nil
	}
	ino, err := a.resolve(ctx, dir, false)
	if err != nil {
		return err
	}
	return a.to.SetXattr(ctx, objstore.SetXattr{Ino: ino, Name: set.mark, Value: []byte("1")})
}

func (a *account) save(ctx context.Context, src, dst *node) error {
	if err := a.prepareTarget(ctx); err != nil || a.hasCopy(ctx, src, dst) {
		return err
	}
	if a.opt.DryRun {
		a.bytes.Add(src.attr.Size)
		a.note(&a.report.Saved, dst.path())
		return nil
	}
	if src.isMessage() && a.isFolder(ctx, src.parent.parent) { // its marker and its rights are saved as files
		for _, part := range maildir.Parts {
			if _, err := a.resolve(ctx, dst.parent.parent.child(part, dst.parent.attr), true); err != nil {
				return err
			}
		}
	}
	if err := a.copy(ctx, src, dst); err != nil {
		return err
	}
	a.bytes.Add(src.attr.Size)
	a.note(&a.report.Saved, dst.path())
	return nil
}

// saveSet has the files for one directory. An import changes the indexes of a saved dbox,
// so an attribute of the directory records which indexes it has received.
type saveSet struct {
	files, withoutIndexes []*node
	mark                  string // the attribute's name
}

func newSaveSet(files []*node, boxes dboxes) saveSet {
	set, sum := saveSet{files: files}, sha256.New()
	for _, n := range files {
		if boxes.around(n) != nil && isDboxMetadata(n) {
			sum.Write(fmt.Appendln(nil, uint64(n.attr.Ino), n.attr.Size, n.attr.Mtime))
		} else {
			set.withoutIndexes = append(set.withoutIndexes, n)
		}
	}
	set.mark = fmt.Sprintf("%s.%.16x", originAttr, sum.Sum(nil))
	return set
}

// saveDir returns the first directory that has no other version of the files, and the files that it may lack.
func (a *account) saveDir(ctx context.Context, set saveSet) (*node, []*node, error) {
	if a.removed {
		if files, fits, err := a.fitsSet(ctx, set, a.target); err != nil || fits {
			return a.target, files, err
		}
	}
	for i := 1; ; i++ {
		dir := a.target.child(numbered(a.opt.Dir, i), a.top.attr)
		if dir.attr.Ino = 0; a.top.parent == nil { // such a name never becomes an account
			dir.name = "." + dir.name
		}
		if files, fits, err := a.fitsSet(ctx, set, dir); err != nil || fits {
			return dir, files, err
		}
	}
}

// fitsSet leaves out the indexes if the directory has received them, and still has all other files.
func (a *account) fitsSet(ctx context.Context, set saveSet, dir *node) (files []*node, fits bool, err error) {
	if fits, err = a.fits(ctx, set.files, dir); err != nil || fits {
		return set.files, fits, err
	}
	ino, err := a.resolve(ctx, dir, false)
	if err != nil {
		return nil, false, err
	}
	mark, err := a.to.xattr(ctx, ino, set.mark)
	lacks := func(n *node) bool { return !a.hasCopy(ctx, n, a.moved(n, dir)) }
	return set.withoutIndexes, mark != "" && !slices.ContainsFunc(set.withoutIndexes, lacks), err
}

func (a *account) fits(ctx context.Context, files []*node, dir *node) (bool, error) {
	for _, n := range files {
		there, err := a.to.target().Stat(ctx, a.moved(n, dir).path())
		if err != nil || there != nil && !isCopy(*there, n.attr) {
			return false, err
		}
	}
	return true, nil
}

// dboxes has the format of each top directory of an mdbox or sdbox.
type dboxes map[*node]string

func findDboxes(nodes []*node) dboxes {
	found := dboxes{}
	for _, n := range nodes {
		if n.name != maildir.DboxMails {
			continue
		}
		var top *node
		for dir := n; dir != nil && !dir.attr.Ino.IsVolumeRoot(); dir = dir.parent {
			if dir.name == maildir.DboxFolders {
				top = dir.parent
			}
		}
		if top != nil {
			found[top] = "sdbox"
		}
	}
	for _, n := range nodes {
		if n.name == maildir.MdboxStorage && found[n.parent] != "" {
			found[n.parent] = "mdbox"
		}
	}
	return found
}

// around returns the top directory of a file's mailbox, or nil.
func (d dboxes) around(n *node) *node {
	for n != nil && d[n] == "" {
		n = n.parent
	}
	return n
}

// isDboxMetadata leaves out Dovecot's hidden files, such as the Sieve script of a home that is also a dbox.
func isDboxMetadata(n *node) bool {
	return maildir.HasRole(n.name, maildir.DovecotLike) && !strings.HasPrefix(n.name, ".")
}

// recordsMail reports whether a delivery to a dbox creates or extends a file.
func recordsMail(n *node) bool {
	isLog := n.name == maildir.IndexLogFile || n.name == maildir.MapLogFile
	return isLog || maildir.IsMdboxFile(n.parent.name, n.name) || maildir.IsMessage(n.parent.name, n.name)
}

// hasAtSamePath reports whether the target has a file's contents under any inode number, as
// it does after a restore of the account. After an error, the file is saved.
func (a *account) hasAtSamePath(ctx context.Context, n *node, mayGrow bool) bool {
	if a.removed || !n.attr.IsRegular() {
		return false
	}
	there, err := a.to.target().Stat(ctx, a.moved(n, a.target).path())
	if err != nil || there == nil || !there.IsRegular() {
		return false
	}
	if mayGrow {
		there.Size = min(there.Size, n.attr.Size)
	}
	if there.Size != n.attr.Size {
		return false
	}
	own, ownErr := a.from.digest(ctx, n.attr)
	other, err := a.to.digest(ctx, *there)
	return ownErr == nil && err == nil && own == other
}

// outdated reports whether the new primary or a rescued replica has only appended to a file.
func (a *account) outdated(ctx context.Context, n *node) bool {
	own, err := a.from.digest(ctx, n.attr)
	if err != nil {
		return false
	}
	beginsWithFile := func(s Store) bool {
		sum, err := s.digest(ctx, n.attr)
		return err == nil && sum == own
	}
	return a.shared && !a.removed && beginsWithFile(a.to) ||
		slices.ContainsFunc(a.earlier, func(r replica) bool { return len(r.account.failures) == 0 && beginsWithFile(r.account.from) })
}

// digest hashes the first file.Size bytes of a file.
func (s Store) digest(ctx context.Context, file objstore.Attr) (string, error) {
	sum := sha256.New()
	err := s.file(&node{attr: file}).ReadRange(ctx, sum, 0, file.Size)
	return string(sum.Sum(nil)), err
}
