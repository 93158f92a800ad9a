package snapshot

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// temporaryName is that of a copy before it replaces a file.
const temporaryName = maildir.TempPrefix + "rollback"

// IsSetting reports whether a file can forward or filter mail, or open a folder to other people.
func IsSetting(name string) bool {
	return maildir.HasRole(name, maildir.Sieve|maildir.Rights) ||
		slices.ContainsFunc(maildir.DeliveryFiles, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// isSetting also knows the names that Dovecot's settings give to scripts.
func (t *tree) isSetting(path string) bool {
	r := t.snapshot.Rewind
	return IsSetting(filepath.Base(path)) || r != nil && slices.Contains(r.Scripts, path)
}

// liveFiles returns the files of the account that are not in a Maildir folder's parts, by path.
func (c *Comparison) liveFiles(ctx context.Context, wanted func(path string) bool) (map[string]objstore.Attr, error) {
	files, live := map[string]objstore.Attr{}, c.tree.probe
	err := mailmerge.Walk(ctx, c.mount.Store, c.tree.Top.Path, func(path string, e objstore.DirEntry) error {
		isDir := e.Type == objstore.ModeDir
		if isDir && maildir.IsPart(e.Name) && live.Exists(filepath.Dir(path), "cur") && !live.Exists(path, "cur") {
			return fs.SkipDir
		} else if isDir || !wanted(path) {
			return nil
		}
		if a := live.Stat(path); a.Ino != 0 {
			files[path] = a
		}
		return nil
	})
	return files, cmp.Or(err, live.Err())
}

// RevertSettings restores the changed and the missing settings, and removes the added ones. A missing folder gets its rights later.
func (c *Comparison) RevertSettings(ctx context.Context) error {
	live, err := c.liveFiles(ctx, c.tree.isSetting)
	if err != nil {
		return err
	}
	var compiled, changed []string // Dovecot would prefer a compiled script to a source of an earlier time
	for _, path := range slices.Sorted(maps.Keys(live)) {
		if maildir.IsCompiledSieve(path) {
			compiled = append(compiled, path)
			delete(live, path)
		}
	}
	r := c.tree.snapshot.Rewind
	earlier := map[string]*merge.File{}
	for _, f := range c.tree.settings {
		earlier[c.tree.presentDboxPath(f.Path())] = f
	}
	for _, path := range slices.Sorted(maps.Keys(live)) { // first, because a link may have taken the place of a directory
		if earlier[path] == nil {
			changed = append(changed, path)
			r.report(Change{Action: Removed, Path: path}, c.remove(ctx, path))
		}
	}
	for _, path := range slices.Sorted(maps.Keys(earlier)) {
		f := earlier[path]
		awaitsFolder := maildir.HasRole(f.Name, maildir.Rights) && !c.tree.probe.Exists(filepath.Dir(path), ".")
		if maildir.IsCompiledSieve(path) || awaitsFolder {
			continue
		}
		if same, err := isUnchanged(ctx, c.comparer, f.Attr, live[path]); err != nil {
			return err
		} else if !same {
			changed = append(changed, path)
			r.report(Change{Action: Reverted, Path: path}, c.putBack(ctx, f, path))
		}
	}
	for _, path := range compiled { // also without a change, because an earlier run may have been interrupted
		err = errors.Join(err, c.remove(ctx, path))
	}
	for _, path := range changed {
		if maildir.HasRole(filepath.Base(path), maildir.Rights) {
			err = errors.Join(err, c.mount.ResetRightsList(ctx, filepath.Dir(path)))
		}
	}
	return errors.Join(err, c.tree.probe.Err())
}

// presentDboxPath follows the renames of dbox folders.
func (t *tree) presentDboxPath(path string) string {
	for now, old := range t.earlier {
		if old == filepath.Dir(path) {
			return filepath.Join(now, filepath.Base(path))
		}
	}
	return path
}

// isUnchanged takes zero attributes for a missing file.
func isUnchanged(ctx context.Context, c *mailmerge.Comparer, earlier, live objstore.Attr) (bool, error) {
	if live.Mode != earlier.Mode || live.Size != earlier.Size {
		return false, nil
	} else if live.Ino == earlier.Ino && live.Ctime == earlier.Ctime {
		return true, nil
	}
	equal, _, err := c.Equal(ctx, earlier, &mailmerge.Live{Attr: live}) // in doubt, the copy succeeds or fails
	return equal, err
}

func (c *Comparison) remove(ctx context.Context, path string) error {
	return errors.Join(mailmerge.Remove(ctx, c.mount.Store, path), syncDirs(ctx, c.mount, filepath.Dir(path)))
}

// putBack replaces or creates a file in one step.
func (c *Comparison) putBack(ctx context.Context, f *merge.File, path string) error {
	if err := errors.Join(c.tree.snapshot.Prefetch(ctx, []objstore.Ino{f.Ino}), c.createDir(ctx, filepath.Dir(path))); err != nil {
		return err
	}
	return c.replace(ctx, f.Offer(), path)
}

func (c *Comparison) replace(ctx context.Context, copied mailmerge.File, path string) error {
	copied.Name = temporaryName
	return copied.Replace(ctx, c.mount.Store, path)
}

// createDir creates a missing directory of scripts.
func (c *Comparison) createDir(ctx context.Context, dir string) error {
	like, isKnown := c.tree.byPath[dir]
	if !isKnown || c.tree.probe.Exists(dir, ".") {
		return nil
	} else if err := c.createDir(ctx, filepath.Dir(dir)); err != nil {
		return err
	}
	return mailmerge.Mkdir(ctx, c.mount.Store, dir, like)
}

// Resubscribe adds the earlier subscriptions.
func (m *Merge) Resubscribe(ctx context.Context) error {
	var folders []*merge.Dir
	for _, d := range m.plan.Tree.Known {
		if m.plan.Live.Exists(d.Path, ".") {
			folders = append(folders, d)
		}
	}
	return cmp.Or(m.plan.Subscribe(ctx, folders), m.plan.Live.Err())
}

// ReportLeft lists the other files that differ from the snapshot.
func (c *Comparison) ReportLeft() error {
	const serverFiles = maildir.Metadata | maildir.DovecotLike | maildir.Disposable
	for _, f := range c.tree.Files {
		if isMessageOrKeywords(f) || c.tree.isSetting(f.Path()) || maildir.HasRole(strings.TrimPrefix(f.Name, "."), serverFiles) {
			continue
		}
		if !mailmerge.LooksAlike(c.tree.probe.Stat(f.Path()), f.Attr) {
			c.tree.snapshot.Rewind.Report(Change{Action: Left, Path: f.Path()})
		}
	}
	return c.tree.probe.Err()
}
