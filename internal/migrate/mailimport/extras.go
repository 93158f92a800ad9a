package mailimport

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
)

// removedSize marks a journal record whose file --delete has removed.
const removedSize = -1

// inSource notes a path of the destination that the source still has.
func (r *run) inSource(rel string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.current[keyOf(rel)] = true
}

// extras finds what earlier runs imported and the source no longer has.
type extras struct {
	*run
	emptied map[string]bool // directories
}

// handleExtras reports or removes the extra files. It needs a complete pass over the
// source, because it takes every path that the pass did not reach for deleted.
func (r *run) handleExtras(ctx context.Context) error {
	if !r.j.resumed || r.rep.Failed > 0 {
		return nil
	}
	r.reflagged.forget()
	x := &extras{run: r, emptied: map[string]bool{}}
	err := r.j.eachEarlier(func(rel string, rec record) error {
		switch {
		case r.current[keyOf(rel)] || rec.size == removedSize || !filepath.IsLocal(rel) || r.only != "" && !within(r.only, rel):
			return context.Cause(ctx)
		case r.opt.Delete && r.rep.Files+r.rep.Mboxes+r.rep.EmlFiles == 0:
			return fmt.Errorf("the source %s has no files, so --delete would remove everything; check that it is mounted", r.opt.Src)
		case rec.kind == 'B':
			x.emptied[rel] = true
			return nil
		}
		return r.soft(x.file(rel, rec))
	})
	if err != nil || !r.opt.Delete || r.opt.DryRun {
		return err
	}
	for dir := range x.emptied {
		if err := r.soft(x.prune(dir)); err != nil {
			return err
		}
	}
	return nil
}

func (x *extras) file(rel string, rec record) error {
	var st unix.Stat_t
	found := rel
	err := unix.Lstat(x.dst(rel), &st)
	if errors.Is(err, unix.ENOENT) {
		if found = x.renamedTo(rel); found != "" && x.standsForCurrent(found) {
			return nil
		} else if found != "" {
			err = unix.Lstat(x.dst(found), &st)
		}
	}
	remove := x.opt.Delete && !x.opt.DryRun
	switch {
	case errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR):
	case err != nil:
		return at("lstat", x.dst(rel), err)
	case st.Size != rec.size || mtimeOf(&st) != rec.mtime:
		x.note(Notice{Kind: Warning, Path: x.dst(found), Reason: "no longer in the source, but kept because it has changed since the import"})
		return nil
	case x.twins.paths[x.dst(found)]:
		x.rep.Extra++
		x.note(Notice{Kind: Extra, Path: x.dst(found), Reason: "the only copy of a message that the source now has elsewhere; --delete moves it"})
		return nil
	case !x.opt.Delete:
		x.rep.Extra++
		x.note(Notice{Kind: Extra, Path: x.dst(found), Reason: "imported earlier, but no longer in the source"})
	default:
		if remove {
			if err := os.Remove(x.dst(found)); err != nil {
				return err
			}
		}
		x.rep.Deleted++
		x.note(Notice{Kind: Deleted, Path: x.dst(found), Reason: "no longer in the source"})
	}
	if !remove {
		return nil
	}
	x.emptied[filepath.Dir(rel)] = true
	changed := ""
	if err == nil {
		changed = filepath.Dir(x.dst(found))
	}
	return x.j.add('F', rel, changed, removedSize, 0, 0) // the source may use the name again
}

// renamedTo finds a message whose flags a mail server has changed in the destination. Dovecot may leave it in new.
func (x *extras) renamedTo(rel string) string {
	if !maildir.IsMessagePart(filepath.Base(filepath.Dir(rel))) {
		return ""
	}
	for _, path := range x.namesakes(rel) {
		if !x.current[keyOf(path)] && !x.j.has(path) {
			return path
		}
	}
	return ""
}

// standsForCurrent reports whether a renamed file is the only copy of a converted message that the source still has, with other flags.
func (x *extras) standsForCurrent(rel string) bool {
	return x.current[keyOf(slotOf(rel))] && !slices.ContainsFunc(x.namesakes(rel), func(path string) bool { return x.current[keyOf(path)] })
}

func uniqueName(path string) string {
	name, _, _ := strings.Cut(filepath.Base(path), maildir.FlagsMark)
	return name
}

// prune removes the directories at and above dir that the source lacks, if they are empty.
// It removes a Maildir whole or not at all, because mail may have been delivered to it.
func (x *extras) prune(dir string) error {
	if maildir.IsPart(filepath.Base(dir)) {
		dir = filepath.Dir(dir)
	}
	for ; dir != "." && !x.current[keyOf(dir)]; dir = filepath.Dir(dir) {
		var paths []string
		errUsed := errors.New("the directory is in use")
		err := filepath.WalkDir(x.dst(dir), func(path string, d fs.DirEntry, err error) error {
			if paths = append(paths, path); err == nil && !d.IsDir() && d.Name() != maildir.FolderMarkerFile && d.Name() != maildir.KeywordsFile {
				return errUsed
			}
			return err
		})
		if err == errUsed {
			return nil
		} else if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		for _, path := range slices.Backward(paths) {
			if err == nil {
				err = os.Remove(path)
			}
		}
		if err != nil {
			return err
		}
		x.j.touch(filepath.Dir(x.dst(dir)))
	}
	return nil
}

// previewExtras is handleExtras for a dry run.
func (r *run) previewExtras(ctx context.Context) error {
	if !r.j.resumed {
		return nil
	}
	p := r.workers(ctx)
	c := r.newConversion(p, false, func(*item, *buffers) error { return nil })
	err := p.wait(r.walk(p.ctx, func(error) {}, func(e *entry) error { // the scan has reported the errors
		if e.kind == mboxKind {
			return c.convert(e)
		} else if old := r.formerName(e); old != "" {
			r.inSource(old)
		}
		return nil
	}))
	if err != nil {
		return err
	}
	return r.handleExtras(ctx)
}
