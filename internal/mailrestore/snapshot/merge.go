package snapshot

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

const changedFile = "the file has changed and cannot be merged; restore a copy of the account with --account and --to"

// CheckEncryption fails if the snapshot is encrypted and the account of a live directory is not.
func (s *Snapshot) CheckEncryption(ctx context.Context, m *merge.Mount, dir string) error {
	return m.CheckEncrypted(ctx, s, s.Top.Volume(), dir)
}

// Merge restores the missing files of a comparison and leaves the trash alone.
// The caller merges the dboxes between Run and Finish.
type Merge struct{ plan *merge.Plan }

// PlanMerge changes nothing. The account must exist.
func (c *Comparison) PlanMerge(ctx context.Context, s *merge.Sequence, opt merge.RestoreOptions) (*Merge, error) {
	m := *c.mount // the merge has its own path
	m.Path, opt.Headers = c.Path, opt.DryRun || m.Rehearsal
	r, err := m.NewRestore(ctx, s, opt)
	if err != nil {
		return nil, err
	}
	r.Comparer, r.ToOwner = c.comparer, !c.tree.snapshot.Foreign || opt.SameOwner
	if r.Live.IsClosed(c.tree.Top.Path) || slices.ContainsFunc(c.Dboxes, func(b Dbox) bool { return r.Live.IsClosed(b.Path) }) {
		return nil, fmt.Errorf("%q: %w; repeat that command first", c.tree.Top.Path, merge.ErrLeftClosed)
	} else if r.Live.IsClosedByBackup(c.tree.Top.Path) {
		return nil, fmt.Errorf("%q: %w; repeat it with the --at that selects its backup, or remove the directory and repeat this command", c.tree.Top.Path, merge.ErrClosedByBackup)
	}
	if err := r.CheckTo(ctx, &c.tree.Tree); err != nil {
		return nil, fmt.Errorf("%q: %w", c.tree.Top.Path, err)
	}
	for _, path := range c.LostTooDeep(ctx) {
		r.Fail(path, errTooDeep)
	}
	var dirs []*merge.Dir
	t := c.tree.Tree
	if t.Files = c.missing; opt.Only != nil {
		t.Files = slices.DeleteFunc(slices.Clone(c.missing), func(f *merge.File) bool { return !opt.Only(f) })
	} else if !opt.To.IsSet() && !c.inboxOnly {
		t.Files, dirs = append(c.missingOthers(ctx, r), c.missing...), c.missingDirs(t.IsBucket(ctx))
	}
	if err := c.tree.snapshot.Prefetch(ctx, bodiesOf(&t)); err != nil {
		return nil, err
	}
	p, err := r.NewPlan(ctx, origin{c.tree.snapshot, map[string]mailmerge.Subscriptions{}}, &t, t.Files, dirs)
	if err != nil {
		return nil, err
	}
	if c.inTrash {
		s.Note(merge.NoteCopyInTrash)
	}
	for _, old := range slices.Sorted(maps.Keys(c.tree.renamed)) {
		if now := c.tree.renamed[old]; mountpoint.Within(now, c.Path) && r.Live.Exists(now, "cur") {
			s.Note(fmt.Sprintf("the folder %q is now %q", old, now))
		}
	}
	return &Merge{p}, nil
}

// Run takes the reason for which nothing may be added, or nil. A dry run also reads the sender and subject of each message.
func (m *Merge) Run(ctx context.Context, doubt error) (merge.Restored, error) {
	err := m.plan.Run(ctx, doubt)
	return m.plan.Result, err
}

// Finish restores the settings that the account has lost.
func (m *Merge) Finish(ctx context.Context) error {
	if p := m.plan; !p.DryRun && !p.To.IsSet() {
		if err := restoreDboxSubscriptions(ctx, p); err != nil {
			return fmt.Errorf("restore the subscriptions: %w", err)
		}
	}
	return m.plan.RestoreHome(ctx)
}

var errTooDeep = fmt.Errorf("%w: files at or below this path are missing or changed, and cannot return there; to read them, restore the store into a new directory with --data", unix.ENAMETOOLONG)

// LostTooDeep returns the paths that are too long, and have missing or changed files at or below them. It compares those by inode.
func (c *Comparison) LostTooDeep(ctx context.Context) (paths []string) {
	differs := func(a objstore.Attr) bool {
		live, err := c.mount.Source.Stat(ctx, a.Ino)
		return err != nil || live.Attr.Nlink == 0 || live.Attr.Ctime != a.Ctime
	}
	for _, f := range c.tree.tooDeep {
		if !c.selects(f) {
			continue
		}
		inodes, err := c.tree.snapshot.inodes(ctx, f.Ino, true)
		if err != nil || slices.ContainsFunc(slices.DeleteFunc(inodes, func(a objstore.Attr) bool { return a.IsDir() }), differs) {
			paths = append(paths, f.Path())
		}
	}
	return paths
}

// missingOthers returns the missing files that are not messages. It reports a changed file as
// failed if the admin has named it, or if it may hold mail.
func (c *Comparison) missingOthers(ctx context.Context, r *merge.Restore) (missing []*merge.File) {
	refilled := map[*merge.Dir]bool{}
	for _, f := range c.missing {
		refilled[f.Dir.Parent] = true
	}
	for _, f := range c.tree.Files {
		if f.IsMessage() || !c.selects(f) {
			continue
		}
		it := f.Item()
		switch live, err := r.Store.Stat(ctx, it.Path); {
		case live == nil && err == nil:
			folder := f.Dir
			if filepath.Base(folder.Path) == maildir.CourierKeywords {
				folder = folder.Parent
			}
			if !folder.Removed() || refilled[folder] || !c.tree.filled[folder] || it.Path == c.Path { // else it was renamed
				missing = append(missing, f)
			}
		case err != nil:
			it.Error = err.Error()
		case !live.IsRegular() || mailmerge.LooksAlike(*live, f.Attr):
		case it.Path == c.Path, c.tree.HasObject(ctx, f), c.tree.maildirs+len(c.tree.dboxes) == 0 && f.Name[0] != '.':
			it.Error = changedFile
		}
		if it.Error != "" {
			r.Result.Failed = append(r.Result.Failed, it)
			r.Total++
		}
	}
	return missing
}

// missingDirs returns the directories to create although no file needs them: empty folders, the
// parts of existing folders, and the places of keywords with Dovecot's CONTROL option.
// In a bucket, any directory can be an empty object.
func (c *Comparison) missingDirs(isBucket bool) []*merge.Dir {
	return slices.DeleteFunc(slices.Clone(c.tree.Dirs), func(d *merge.Dir) bool {
		if !d.Within(c.Path) {
			return true
		}
		if d.IsMaildir() {
			return c.tree.filled[d] && c.tree.snapshot.Rewind == nil
		}
		if isBucket && d.Attr.HasXattr {
			return false
		}
		isPart := d.Parent.IsMaildir() && maildir.IsPart(filepath.Base(d.Path))
		return len(d.Keywords) == 0 && (!isPart || d.Parent.Removed())
	})
}

// bodiesOf returns the files that a restore of a tree may read.
func bodiesOf(t *merge.Tree) (files []objstore.Ino) {
	for _, f := range slices.Concat(t.Files, t.Subscriptions) {
		files = append(files, f.Ino)
	}
	for _, d := range t.Known {
		for _, f := range slices.Concat(d.Keywords, d.Rights, d.Control) {
			files = append(files, f.Ino)
		}
	}
	return files
}
