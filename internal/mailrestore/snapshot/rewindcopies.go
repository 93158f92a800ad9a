package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailserver/dboxfile"
)

// dropScriptCopies leaves one file where a script has put a second beside a Maildir message, as sed -i.bak does.
// Dovecot would show both. The older text stays. The other file goes to the folder's own directory, because
// the next rollback would return it from the trash.
func (c *Comparison) dropScriptCopies(ctx context.Context) error {
	var folders []string
	for _, d := range c.tree.live {
		if filepath.Base(d.Path) == "cur" {
			folders = append(folders, filepath.Dir(d.Path))
		}
	}
	comparer := mailmerge.NewComparer(c.mount.Contents, c.mount.Contents)
	for _, folder := range slices.Sorted(slices.Values(folders)) {
		paths, err := messagePaths(folder)
		if err != nil {
			return err
		}
		copies := mailmerge.ScriptCopies(paths)
		for _, path := range slices.Sorted(maps.Keys(copies)) {
			if c.tree.paths[path] {
				continue
			} else if err := c.keepOlder(ctx, comparer, copies[path], path); err != nil && !onmount.IsMissing(err) {
				return fmt.Errorf("%q: %w", path, err)
			}
		}
	}
	return nil
}

func messagePaths(folder string) (paths []string, _ error) {
	for _, part := range maildir.MessageDirs {
		entries, err := os.ReadDir(filepath.Join(folder, part))
		if err != nil && !onmount.IsMissing(err) {
			return nil, err
		}
		for _, e := range entries {
			if path := filepath.Join(folder, part, e.Name()); e.Type().IsRegular() && maildir.IsMessagePath(path) {
				paths = append(paths, path)
			}
		}
	}
	return paths, nil
}

// keepOlder takes a message, and the file whose name has an extension.
func (c *Comparison) keepOlder(ctx context.Context, comparer *mailmerge.Comparer, path, extended string) error {
	r := c.tree.snapshot.Rewind
	plain, err := onmount.Lstat(path)
	other, failed := onmount.Lstat(extended)
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	bad := &mailmerge.Live{Path: path, Attr: plain}
	equal, doubt, err := comparer.Equal(ctx, other, bad)
	if err := errors.Join(doubt, err); err != nil {
		return err
	}
	setAside := func(from string, ino uint64) error {
		return c.moveFile(from, filepath.Join(bad.Folder(), dboxfile.BrokenName(filepath.Base(from), ino)))
	}
	if equal || other.Mtime >= plain.Mtime {
		r.report(Change{Action: Removed, Path: extended}, setAside(extended, uint64(other.Ino)))
		return nil
	}
	name := mailmerge.ParseName(filepath.Base(path))
	name.Unique = mailmerge.ReplacementName(bad, mailmerge.WithoutExtension(filepath.Base(extended), filepath.Base(path)))
	if err = setAside(path, uint64(plain.Ino)); err == nil {
		err = c.moveFile(extended, filepath.Join(filepath.Dir(path), name.String()))
	}
	r.report(Change{Action: Repaired, Path: path}, err)
	return nil
}

// moveFile is a durable rename. It does nothing in a dry run.
func (c *Comparison) moveFile(from, to string) error {
	if c.tree.snapshot.Rewind.DryRun {
		return nil
	}
	return errors.Join(rename(c.mount, from, to), syncDirs(c.mount, filepath.Dir(from), filepath.Dir(to)))
}
