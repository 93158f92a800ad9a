package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailserver/dboxfile"
	"pillarbox/objstore"
)

// liveSdboxFiles returns the message files, also those whose names have gained a suffix.
func (c *Comparison) liveSdboxFiles() (map[string]objstore.Attr, error) {
	if !slices.ContainsFunc(c.tree.dboxes, func(box Dbox) bool { return box.Format == "sdbox" }) {
		return nil, nil
	}
	return liveFiles(c.tree.Top.Path, func(path string) bool {
		isMessage := strings.HasPrefix(filepath.Base(path), maildir.SdboxPrefix) && !strings.HasSuffix(path, maildir.LockSuffix)
		return isMessage && filepath.Base(filepath.Dir(path)) == maildir.DboxMails
	})
}

// earlierFiles returns a function that finds the snapshot's version of a live sdbox file, or nil. A moved
// message keeps its inode, and a folder's directory never uses a name twice.
func (c *Comparison) earlierFiles() func(path string, a objstore.Attr) *merge.File {
	now := map[*merge.Dir]string{}
	for ino, d := range c.tree.Known {
		if live := c.tree.live[ino]; live != nil {
			now[d] = live.Path
		}
	}
	byIno, byPath := map[objstore.Ino]*merge.File{}, map[string]*merge.File{}
	for _, f := range c.tree.mail {
		byIno[f.Ino], byPath[filepath.Join(now[f.Dir], f.Name)] = f, f
	}
	return func(path string, a objstore.Attr) *merge.File {
		if f := byIno[a.Ino]; f != nil && f.Attr.Atime == a.Atime {
			return f
		}
		return byPath[path]
	}
}

// RepairSdbox puts back the message files that were overwritten, which Dovecot never does.
// It sets the damaged newer ones aside, because Dovecot would fail on them forever.
func (c *Comparison) RepairSdbox(ctx context.Context) (repaired bool, _ error) {
	live, err := c.liveSdboxFiles()
	if err != nil {
		return false, err
	}
	earlier := c.earlierFiles()
	for _, path := range slices.Sorted(maps.Keys(live)) {
		a := live[path]
		f := earlier(path, a)
		if !maildir.IsDboxFile(path) {
			continue
		} else if f == nil {
			moved, err := c.setAsideIfDamaged(path, a)
			if repaired = repaired || moved; err != nil {
				return false, err
			}
			continue
		} else if f.Attr.Ctime == a.Ctime && mailmerge.LooksAlike(f.Attr, a) {
			continue
		}
		if same, err := c.hasSameBytes(ctx, a, f); err != nil {
			return false, err
		} else if !same {
			repaired = true
			c.tree.snapshot.Rewind.report(Change{Action: Repaired, Path: path}, c.putBack(ctx, f, path))
		}
	}
	return repaired, nil
}

func (c *Comparison) setAsideIfDamaged(path string, a objstore.Attr) (bool, error) {
	intact, err := c.isIntactSdbox(path, a)
	if intact || err != nil || c.tree.snapshot.Rewind.DryRun {
		return !intact, err
	}
	return true, errors.Join(rename(c.mount, path, dboxfile.BrokenName(path, uint64(a.Ino))), syncDirs(c.mount, filepath.Dir(path)))
}

func (c *Comparison) hasSameBytes(ctx context.Context, live objstore.Attr, f *merge.File) (bool, error) {
	was, is := sha256.New(), sha256.New()
	err := errors.Join(c.tree.snapshot.Prefetch(ctx, []objstore.Ino{f.Ino}), f.Offer().ReadRange(ctx, was, 0, f.Attr.Size),
		mailmerge.File{From: c.mount.Contents, Attr: live}.ReadRange(ctx, is, 0, f.Attr.Size))
	if objstore.Gone(err) { // the user has just expunged it
		return true, nil
	}
	return live.Size == f.Attr.Size && bytes.Equal(was.Sum(nil), is.Sum(nil)), err
}

// reportLostSdbox lists the newer message files that were changed, or that Dovecot or an intruder has renamed.
func (c *Comparison) reportLostSdbox(ctx context.Context) error {
	live, err := c.liveSdboxFiles()
	if err != nil {
		return err
	}
	earlier := c.earlierFiles()
	for _, path := range slices.Sorted(maps.Keys(live)) {
		uid, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(path), maildir.SdboxPrefix), ".")
		if earlier(filepath.Join(filepath.Dir(path), maildir.SdboxPrefix+uid), live[path]) != nil || c.tree.paths[path] && !maildir.IsDboxFile(path) {
			continue
		}
		if intact, err := c.isIntactSdbox(path, live[path]); err != nil {
			return err
		} else if a := live[path]; !intact || a.Mtime == a.Ctime { // Dovecot names a file after its last write, which changes the ctime
			c.tree.snapshot.Rewind.Report(Change{Action: Overwritten, Path: path})
		}
	}
	return context.Cause(ctx)
}

func (c *Comparison) isIntactSdbox(path string, a objstore.Attr) (intact bool, _ error) {
	if !maildir.IsDboxFile(path) {
		return false, nil
	}
	err := c.mount.Target.InDir(filepath.Dir(path), func(dir *os.File) error {
		f, err := onmount.OpenAt(dir, filepath.Base(path), unix.O_RDONLY)
		if err != nil {
			return err
		}
		contents, err := dboxfile.Scan(f, int64(a.Size))
		intact = contents.IsIntact() && len(contents.Records) == 1
		return errors.Join(err, f.Close())
	})
	if onmount.IsMissing(err) { // the user has just expunged it
		return true, nil
	}
	return intact, err
}
