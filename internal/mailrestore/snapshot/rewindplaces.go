package snapshot

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// checkFormat refuses an account that was converted after the snapshot. Without Dovecot's settings, only the live directories tell.
func (t *tree) checkFormat() error {
	var earlier []string
	for _, box := range t.dboxes {
		earlier = append(earlier, box.Format)
	}
	if t.maildirs > 0 {
		earlier = append(earlier, "maildir")
	}
	now := t.snapshot.Rewind.Format
	for _, d := range t.live {
		if now == "" && len(t.dboxes) == 0 && filepath.Base(d.Path) == maildir.DboxMails {
			now = "dbox"
		}
	}
	if now == "" || len(earlier) == 0 || slices.Contains(earlier, now) {
		return nil
	}
	return fmt.Errorf("the account had the format %s at that time, and has %s now; choose a time after the conversion, or %s", earlier[0], now, adviceCopy)
}

// checkStillDir refuses a rollback if another kind of file has taken the place of a directory.
func (t *tree) checkStillDir(path string) error {
	a := t.probe.Stat(path)
	if a.Ino == 0 || a.IsDir() {
		return nil
	}
	kind := "a file"
	if a.Mode&objstore.ModeType == objstore.ModeSymlink {
		kind = "a symbolic link"
	}
	return fmt.Errorf("the directory %q is %s now; put the directory back or remove that, and repeat the command", path, kind)
}

// mustBeDir is false for a directory of scripts, because RevertSettings replaces a link in its place.
func mustBeDir(d *merge.Dir, entries []*merge.File, box *Dbox) bool {
	hasSubdirs := slices.ContainsFunc(entries, func(f *merge.File) bool { return f.Attr.IsDir() })
	name := filepath.Base(d.Path)
	holdsMail := box != nil || maildir.IsPart(name)
	return holdsMail || hasSubdirs && !IsSetting(name)
}

// StrayDirs returns the present paths of the snapshot's directories that were moved, unless that was from one place inside a Maildir to another.
func (c *Comparison) StrayDirs() (stray []string, _ error) {
	t := c.tree
	var folders []string
	for _, d := range t.Known {
		if t.paths[filepath.Join(d.Path, "cur")] {
			folders = append(folders, d.Path)
		}
	}
	isInFolder := func(path string) bool {
		return slices.ContainsFunc(folders, func(folder string) bool { return mountpoint.Within(path, folder) })
	}
	for ino, d := range t.Known {
		now := t.movedFrom(d.Path, ino, t.byPath[d.Path].Atime)
		if now == "" {
			continue
		}
		if wasInside := isInFolder(filepath.Dir(d.Path)); !wasInside || !isInFolder(now) {
			stray = append(stray, now)
		}
	}
	return stray, t.probe.Err()
}

// ReportFullKeywords names the Maildir folders that may have keywords without a letter, now or in the snapshot. Only Dovecot's index has those.
func (c *Comparison) ReportFullKeywords(ctx context.Context) error {
	folders := map[string]*merge.Dir{}
	for _, p := range c.pairs {
		folders[p.Folder().Path] = p.Folder()
	}
	for _, path := range slices.Sorted(maps.Keys(folders)) {
		names, err := mailmerge.ReadKeywords(ctx, c.mount.Store, path)
		if earlier := folders[path].Keywords; err == nil && !names.IsFull() && len(earlier) > 0 {
			names, err = earlier[0].Offer().Keywords(ctx)
		}
		if err != nil {
			return fmt.Errorf("read the keywords of %q: %w", path, err)
		} else if names.IsFull() {
			const reason = "it has 26 keywords or more, and those after the first 26 were not reverted; --without-flags accepts that"
			c.tree.snapshot.Rewind.Report(Change{Action: Unverified, Path: path, Error: reason})
		}
	}
	return nil
}
