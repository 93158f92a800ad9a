package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/reach"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// tree presents a snapshot like the trash of its account. A directory counts as removed
// if the live account lacks it. The tree has no UID lists or indexes: they would reuse the UIDs
// of the mail that arrived after the snapshot.
type tree struct {
	merge.Tree
	snapshot *Snapshot
	store    merge.Store
	probe    *merge.Probe
	paths    map[string]bool
	filled   map[*merge.Dir]bool // the folders that have messages
	dboxes   []Dbox
	maildirs int
	amounts  map[objstore.Ino]quota.Amount // of all files
	mail     []*merge.File                 // all files that hold mail
	settings []*merge.File                 // see isSetting
	tooDeep  []*merge.File                 // the first entries whose paths no system call accepts

	live    map[objstore.Ino]*merge.Dir // the directories that the account has now
	renamed map[string]string           // the present paths of folders
	earlier map[string]string           // the earlier paths of dbox folders, by their present ones

	owner  OwnerChange
	byPath map[string]objstore.Attr // all entries; only for a rollback
}

// Dbox is a mail location in a snapshot that only Dovecot can merge.
type Dbox struct {
	Format string // mdbox or sdbox
	Path   string // in the live account
	Top    objstore.Ino
	Files  []*merge.File // that hold its mail
	// Partial means that its indexes, or some of its mail, are in another directory.
	Partial bool
}

func (s *Snapshot) readTree(ctx context.Context, m *merge.Mount) (*tree, error) {
	top, err := s.FS.GetAttr(ctx, s.Top)
	if err != nil {
		return nil, fmt.Errorf("read the earlier state: %w", err)
	}
	t := &tree{Tree: merge.Tree{From: s, Salvage: s.salvage, Moved: s.Moved, Above: s.Above, LayoutAdvice: adviceCopy}, snapshot: s, store: m.Store, probe: m.NewProbe(ctx), paths: map[string]bool{s.Path: true}}
	t.owner = OwnerChange{top, s.presentOwner(top, t.probe.Stat(s.Path))}
	if s.Rewind != nil {
		t.byPath = map[string]objstore.Attr{s.Path: t.owner.Apply(top)}
	}
	t.Volume, t.Top = s.Top.Volume(), &merge.Dir{Path: s.Path, Parent: &merge.Dir{Path: filepath.Dir(s.Path)}}
	t.Top.Earlier = &reach.Rights{UID: t.owner.to.Uid, GID: t.owner.to.Gid, Mode: top.Mode}
	t.Known, t.filled = map[objstore.Ino]*merge.Dir{}, map[*merge.Dir]bool{}
	t.live, t.renamed, t.amounts = map[objstore.Ino]*merge.Dir{}, map[string]string{}, map[objstore.Ino]quota.Amount{}
	t.earlier = map[string]string{}
	if err := m.FindLive(ctx, &merge.Dir{Path: s.Path}, t.Volume, t.live); err != nil {
		return nil, err
	}
	t.Top.Replaced = len(t.live) > 0 && t.live[s.Top] == nil && !s.Moved
	return t, cmp.Or(t.readDir(ctx, t.Top, s.Top, nil), t.probe.Err())
}

// list returns the entries of a directory, with the account's present owner. After an error, it returns the readable ones.
func (t *tree) list(ctx context.Context, d *merge.Dir, ino objstore.Ino) (entries []*merge.File, failed error) {
	for e, err := range objstore.Entries(ctx, t.snapshot.FS, ino) {
		f := &merge.File{From: t.From, Dir: d}
		if e.Ino.IsVolumeRoot() { // another account
			continue
		} else if err == nil {
			f.Attr, err = t.snapshot.FS.GetAttr(ctx, e.Ino)
		}
		if err != nil {
			failed = fmt.Errorf("read the earlier state of %q: %w", d.Path, err)
			continue
		}
		f.Ino, f.Parent, f.Name, f.Attr.Nlink = e.Ino, ino, e.Name, 0
		f.Attr = t.owner.Apply(f.Attr)
		entries = append(entries, f)
	}
	return entries, cmp.Or(context.Cause(ctx), failed)
}

// readDir adds the contents of a directory to the tree, or to the dbox that it lies in.
func (t *tree) readDir(ctx context.Context, d *merge.Dir, ino objstore.Ino, box *Dbox) error {
	if t.Known[ino] != nil {
		return fmt.Errorf("the earlier state of %q contains itself: %w", d.Path, objstore.Corrupt)
	}
	t.Known[ino] = d
	entries, err := t.list(ctx, d, ino)
	has := func(name string) bool {
		return slices.ContainsFunc(entries, func(f *merge.File) bool { return f.Name == name })
	}
	if err != nil && !t.Salvage {
		return err
	} else if err != nil && t.mayHideRights(ctx, ino, has) {
		return context.Cause(ctx)
	}
	err = nil
	if t.snapshot.Rewind != nil && mustBeDir(d, entries, box) {
		if err := t.checkStillDir(d.Path); err != nil {
			return err
		}
	}
	isFolder := has("cur")
	if isFolder {
		t.maildirs++
	} else if box == nil && t.isDboxTop(ctx, ino, has) {
		box = &Dbox{Format: "sdbox", Path: d.Path, Top: ino, Partial: true}
		if has(maildir.MdboxStorage) {
			box.Format = "mdbox"
		}
		defer func() {
			box.Partial = box.Partial || has(maildir.DboxAltLink)
			t.dboxes = append(t.dboxes, *box)
		}()
	}
	for _, f := range entries {
		t.record(f)
		switch rights := !f.Attr.IsDir() && d.AddRights(f); {
		case box != nil && f.Attr.IsDir():
			if now := t.movedTo(f); now != "" {
				t.earlier[now] = f.Path()
			}
			err = t.readDir(ctx, &merge.Dir{Path: f.Path()}, f.Ino, box)
		case box != nil && f.IsMdboxMap():
			d.Control = append(d.Control, f)
		case box != nil && f.HoldsMail():
			box.Files = append(box.Files, f)
		case box != nil:
			box.Partial = box.Partial && f.Name != maildir.IndexLogFile
		case isDisposable(f):
		case len(f.Path()) >= mailmerge.MaxPath:
			t.tooDeep = append(t.tooDeep, f)
		case f.Attr.IsDir():
			var sub *merge.Dir
			if sub, err = t.addDir(ctx, f); err == nil && (!isFolder || f.Name != "tmp") {
				err = t.readDir(ctx, sub, f.Ino, nil)
			}
		case f.Name == maildir.KeywordsFile:
			d.Keywords, d.Control = []*merge.File{f}, append(d.Control, f)
		case rights && d.Removed():
			d.Control = append(d.Control, f)
		case isFolder && f.IsFolderIndex() && d.LacksMail(t.probe): // it may have the only copy of its folder's name
			d.Control = append(d.Control, f)
		case f.IsMessage():
			t.Files, t.filled[d.Parent] = append(t.Files, f), true
		case !f.IsControl():
			t.Files = append(t.Files, f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// record notes an entry of any kind and mail format.
func (t *tree) record(f *merge.File) {
	t.paths[f.Path()] = true
	if t.byPath != nil {
		t.byPath[f.Path()] = f.Attr
	}
	t.AddSubscriptions(f)
	if !maildir.IsSearchIndex(f.Name) {
		t.amounts[f.Ino] = mailmerge.AmountOf(f.Attr)
	}
	if !f.Attr.IsDir() && !f.IsMessage() && t.isSetting(f.Path()) {
		t.settings = append(t.settings, f)
	}
	if f.HoldsMail() {
		t.mail = append(t.mail, f)
	}
}

// isDboxTop tells a mail location from another directory that has one named like its folders.
func (t *tree) isDboxTop(ctx context.Context, dir objstore.Ino, has func(name string) bool) bool {
	if !has(maildir.DboxFolders) {
		return false
	}
	return has(maildir.MdboxStorage) || has(maildir.UIDValidityFile) || t.hasDboxInbox(ctx, dir)
}

func (t *tree) hasDboxInbox(ctx context.Context, dir objstore.Ino) bool {
	for _, name := range []string{maildir.DboxFolders, "INBOX", maildir.DboxMails} {
		a, err := t.snapshot.FS.Lookup(ctx, dir, name)
		if err != nil { // readDir reports damage
			return false
		}
		dir = a.Ino
	}
	return true
}

func (t *tree) addDir(ctx context.Context, f *merge.File) (*merge.Dir, error) {
	d := &merge.Dir{Path: t.livePath(f), Parent: f.Dir, Earlier: new(reach.OfAttr(f.Attr))}
	f.Dir.Children = append(f.Dir.Children, d)
	live, err := t.store.Stat(ctx, d.Path)
	if err != nil {
		return nil, err
	}
	t.paths[d.Path], d.Replaced = true, live != nil && !t.isSameDir(*live, f)
	if live == nil || t.store.IsUnfinished(d.Path, f.Attr) {
		d.Attr, t.Dirs = f.Attr, append(t.Dirs, d)
	}
	return d, nil
}

// isSameDir also compares the times of creation in a rescue, because both sides of a fork issue the same inode numbers.
func (t *tree) isSameDir(live objstore.Attr, f *merge.File) bool {
	return live.Ino == f.Ino && (!t.Salvage || live.Atime == f.Attr.Atime)
}

// isDisposable reports whether an entry is temporary, or the mail server creates it again.
func isDisposable(f *merge.File) bool {
	switch kind := f.Attr.Mode & objstore.ModeType; {
	case kind == objstore.ModeDir:
		return maildir.IsDeletedFolder(f.Name) || slices.Contains(maildir.SearchIndexDirs, f.Name)
	case kind != objstore.ModeRegular && kind != objstore.ModeSymlink:
		return true
	case f.Dir.Parent != nil && maildir.IsMessagePart(filepath.Base(f.Dir.Path)):
		return !f.IsMessage()
	}
	return maildir.LockMark(f.Name) != 0 || strings.HasSuffix(f.Name, maildir.LockSuffix) || f.Name == maildir.QuotaFile
}

const adviceCopy = "restore a copy of the account with --account and --to, and add its mail with 'doveadm import'"
