package merge

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
)

// An mdbox folder is only an index. The storage counts the references to each message, and a resync or
// a restore from a backup changes those counts. If an older index returns, it doubles messages, and
// 'doveadm purge' later frees some that are in use.

var (
	errMdboxFolder = errors.New("an mdbox folder is safe to restore only together with its storage; restore it from a backup; " +
		"without one, give this path by itself, which can double mail and needs 'doveadm force-resync'")
	errMdboxFolderExists = errors.New("the mdbox has another folder of this name; unless a backup has restored it, rename that folder and repeat the command")
)

// IsDboxMails reports whether the directory has the index of a dbox folder.
func (d *Dir) IsDboxMails() bool { return filepath.Base(d.Path) == maildir.DboxMails }

// planMdboxFolders holds back the mdbox folders whose storage does not return with them. It must follow planClosed.
func (p *Plan) planMdboxFolders(ctx context.Context) error {
	p.heldBack = map[*Dir]error{}
	taken, above := map[string]bool{}, map[*Dir]bool{}
	for _, d := range p.dirs { // newest first
		if !p.Tree.HasIndexes || !d.IsDboxMails() {
			continue
		}
		if err := p.planMdboxFolder(ctx, d, taken[d.Path]); err != nil {
			return err
		}
		taken[d.Path] = true
		for a := d; p.heldBack[d] != nil && a.Removed(); a = a.Parent {
			above[a] = true // it is still created if another entry needs it
		}
	}
	p.dirs = slices.DeleteFunc(p.dirs, func(d *Dir) bool { return above[d] })
	return nil
}

// planMdboxFolder ignores an sdbox folder. Taken means that a newer folder returns to its path.
func (p *Plan) planMdboxFolder(ctx context.Context, d *Dir, taken bool) error {
	storage := p.Tree.mdboxStorageOf(p.Live, d)
	if storage == "" || !taken && p.returnsWithStorage(d, storage) {
		return nil
	}
	deleted, err := p.IndexDeleted(ctx, d)
	isNamed := p.Path == d.Path || p.Path == filepath.Dir(d.Path)
	userDeleted := deleted || d.ByServer
	switch log := d.controlFile(maildir.IndexLogFile); {
	case err != nil:
		return fmt.Errorf("read the index in %q: %w", d.Path, err)
	case userDeleted && !isNamed && p.Live.Exists(storage, ".") && !p.inClosed(storage):
		p.heldBack[d] = errors.New(NoteMdbox)
	case userDeleted: // it returns empty, by its own path or with its account
		p.Note(NoteMdbox)
	case log == nil || log.isLive(p.Live):
	case taken || p.Live.Exists(d.Path, ".") && !p.Store.IsUnfinished(d.Path, d.Attr):
		p.heldBack[d] = errMdboxFolderExists
	case !p.Live.Exists(storage, ".") && p.selectedDir(storage) == nil:
		p.heldBack[d] = fmt.Errorf("the mdbox's storage is missing too; restore %q", filepath.Dir(storage))
	case d.Path == p.Path:
		p.needsResync = true
	default:
		p.heldBack[d] = errMdboxFolder
	}
	return nil
}

// selectedDir returns the newest directory of a path, or nil.
func (p *Plan) selectedDir(path string) *Dir {
	if i := slices.IndexFunc(p.dirs, func(d *Dir) bool { return d.Path == path }); i >= 0 {
		return p.dirs[i]
	}
	return nil
}

// returnsWithStorage reports whether a folder's storage returns as it was at the folder's removal.
func (p *Plan) returnsWithStorage(folder *Dir, path string) bool {
	storage := p.selectedDir(path)
	if p.Live.Exists(path, ".") && !p.inClosed(path) {
		return false
	} else if storage == nil {
		return p.Live.Exists(path, ".") // an interrupted restore has returned it
	}
	log := storage.controlFile(maildir.MapLogFile)
	if log == nil || log.Attr.Mtime <= folder.Deleted {
		return true
	}
	// A change after the inbox's removal overlaps the removal of the whole mdbox, or is from a clock that is ahead.
	inbox := p.selectedDir(filepath.Join(filepath.Dir(path), maildir.DboxInbox))
	return inbox != nil && log.Attr.Mtime > inbox.Deleted
}

// controlFile returns the newest file of a name that a removed directory had, or nil.
func (d *Dir) controlFile(name string) *File {
	if i := slices.IndexFunc(d.Control, func(f *File) bool { return f.Name == name }); i >= 0 {
		return d.Control[i]
	}
	return nil
}

// isLive reports whether the account has a file of the same path, size and mtime.
func (f *File) isLive(live *Probe) bool {
	a := live.Stat(f.Path())
	return a.Ino != 0 && mailmerge.LooksAlike(a, f.Attr)
}

// applyMdboxFolders must precede the creation of the folders.
func (p *Plan) applyMdboxFolders(ctx context.Context) error {
	for _, d := range p.Tree.Dirs {
		if err := p.heldBack[d]; err != nil {
			p.Fail(d.Path, err)
		}
	}
	if !p.needsResync || p.DryRun {
		return nil
	}
	return p.markUnindexed(ctx)
}

func (p *Plan) markUnindexed(ctx context.Context) error {
	if err := p.Sequence.createMark(ctx, p.Account, unindexedMark); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("mark the account as unindexed: %w", err)
	}
	return nil
}
