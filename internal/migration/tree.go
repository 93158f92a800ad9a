package migration

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailimport"
	"pillarbox/internal/mountpoint"
	"pillarbox/objstore/fault"
)

// ownPrefix begins the names of the migration's own directories.
const ownPrefix = ".pillarbox-"

type nodeKind int

const (
	domainNode  nodeKind = iota // a directory above the accounts
	accountNode                 // yet to be moved
	movedNode
	renamedNode // a link to a moved account that has no link under its own name
	fileNode
	skippedNode
)

type node struct {
	rel  string
	kind nodeKind
}

// tree is the selected part of the side that accounts leave.
type tree struct {
	source, target string
	levels         int
	only           []string
	back           bool
}

func newTree(opt Options) (tree, error) {
	t := tree{source: opt.Src, target: opt.Dst, levels: opt.Store.Levels(opt.Dst), back: opt.Back}
	if opt.Back {
		t.source, t.target = opt.Dst, opt.Src
	}
	switch {
	case os.Geteuid() != 0:
		return t, errors.New("a migration must run as root")
	case !isDir(opt.Src):
		return t, fault.Usage.Errorf("%s: no such directory", opt.Src)
	case !isDir(opt.Dst):
		return t, fault.Usage.Errorf("%s: no such directory", opt.Dst)
	case mountpoint.Within(opt.Src, opt.Store.Point) || mountpoint.Within(opt.Dst, opt.Src):
		return t, fault.Usage.Errorf("%s and %s must be separate directories, of which only the second is in the store", opt.Src, opt.Dst)
	case t.levels < 1:
		return t, fault.Usage.Errorf("%s is not above the store's accounts; give the top directories, and select accounts with --only", opt.Dst)
	}
	for _, path := range opt.Only {
		rel := filepath.Clean(strings.TrimPrefix(strings.TrimPrefix(path, opt.Src+"/"), opt.Dst+"/"))
		if !filepath.IsLocal(rel) || rel == "." || level(rel) > t.levels || !exists(t.from(rel)) && !exists(t.to(rel)) {
			return t, fault.Usage.Errorf("--only %q: %s has no such account or domain; give a path such as example.org/alice", path, t.source)
		}
		t.only = append(t.only, rel)
	}
	return t, nil
}

func level(rel string) int { return strings.Count(rel, "/") + 1 }

func (t tree) from(rel string) string { return filepath.Join(t.source, rel) }
func (t tree) to(rel string) string   { return filepath.Join(t.target, rel) }

// walk visits each directory before its contents, down to the accounts.
func (t tree) walk(visit func(node) error) error { return t.walkBelow(".", visit) }

func (t tree) walkBelow(dir string, visit func(node) error) error {
	return eachEntry(t.from(dir), func(name string) error {
		rel := filepath.Join(dir, name)
		selects := func(only string) bool { return mountpoint.Within(rel, only) || mountpoint.Within(only, rel) }
		if strings.HasPrefix(name, ownPrefix) || len(t.only) > 0 && !slices.ContainsFunc(t.only, selects) {
			return nil
		}
		info, err := os.Lstat(t.from(rel))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		n := node{rel, t.classify(rel, info)}
		if err := visit(n); err != nil || n.kind != domainNode {
			return err
		}
		return t.walkBelow(rel, visit)
	})
}

func (t tree) classify(rel string, info fs.FileInfo) nodeKind {
	target, _ := os.Readlink(t.from(rel)) // empty unless it is a link
	switch linked, crosses := strings.CutPrefix(target, t.target+"/"); {
	case crosses && linked == rel:
		return movedNode
	case crosses && level(linked) == t.levels && !exists(t.from(linked)):
		return renamedNode
	case info.Mode().IsRegular() || info.Mode().Type() == fs.ModeSymlink:
		return fileNode
	case !info.IsDir() || info.Name()[0] == '.' || info.Name() == "lost+found": // such as .snapshot
		return skippedNode
	case level(rel) < t.levels:
		return domainNode
	case t.back && !linksTo(t.to(rel), t.from(rel)) && !slices.Contains(t.only, rel) && !mailimport.HoldsMail(t.from(rel)):
		return skippedNode // it may be part of a bucket
	}
	return accountNode
}

// eachEntry reads a directory in batches.
func eachEntry(dir string, fn func(name string) error) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	for {
		names, err := f.Readdirnames(1024)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("list %s: %w", dir, err)
		}
		for _, name := range names {
			if err := fn(name); err != nil {
				return err
			}
		}
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

func linksTo(path, target string) bool {
	got, err := os.Readlink(path)
	return err == nil && got == target
}

// isShared reports whether other hosts may use a filesystem.
func isShared(path string) bool {
	const zfsMagic = 0x2fc12fc1
	var st unix.Statfs_t
	return unix.Statfs(path, &st) == nil && !slices.Contains([]uint32{
		unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfsMagic,
	}, uint32(st.Type))
}
