package mailimport

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Store is a Pillarbox mount. The zero value stands for another filesystem.
type Store struct {
	Point   string
	Depth   int // of the accounts
	Cluster bool
}

func (s Store) names(path string) []string {
	return strings.FieldsFunc(strings.TrimPrefix(path, s.Point), func(r rune) bool { return r == '/' })
}

// Levels returns how far below a directory the accounts are.
func (s Store) Levels(dir string) int { return s.Depth - len(s.names(dir)) }

func (s Store) accountOf(path string) string {
	if names := s.names(path); len(names) > s.Depth {
		return filepath.Join(names[:s.Depth]...)
	}
	return ""
}

// Misfits describes why mail servers could not use dst as they use src.
func (s Store) Misfits(src, dst string) (list []Notice) {
	if s.Point == "" {
		return nil
	}
	if depth := s.fittingDepth(src, dst); depth != s.Depth {
		list = append(list, Notice{Kind: Warning, Path: dst, Reason: fmt.Sprintf("the users would be at depth %d, but the accounts of this store are at depth %d; "+
			"choose another destination, or create a store with --volume-depth %[1]d", depth, s.Depth)})
	}
	if reason := OwnerMisfit(src, dst); reason != "" && dst == s.Point {
		list = append(list, Notice{Kind: Warning, Path: dst, Reason: reason})
	}
	return list
}

// OwnerMisfit says how to give an existing directory the rights that users have to src. It is empty if they have them.
func OwnerMisfit(src, dst string) string {
	var want, have unix.Stat_t
	if unix.Stat(src, &want) != nil || unix.Stat(dst, &have) != nil || want.Mode&unix.S_IFMT != unix.S_IFDIR {
		return ""
	}
	owner, group := have.Mode&7, have.Mode&7
	if have.Gid == want.Gid {
		owner, group = have.Mode>>3&7, have.Mode>>3&7
	}
	if have.Uid == want.Uid || want.Uid == 0 {
		owner = 7
	}
	if want.Mode&0o777&^(owner<<6|group<<3|have.Mode&7) == 0 {
		return ""
	}
	return fmt.Sprintf("its owner or mode differs from the source, so mail servers may fail to create accounts; run 'chown %d:%d' and 'chmod %o' on it", want.Uid, want.Gid, want.Mode&0o7777)
}

// mailRootNames are the usual names of the mail directory in a home.
var mailRootNames = []string{"Maildir", "maildir", ".maildir", "mail", "sdbox", "mdbox", "dbox"}

// fittingDepth returns the depth at which most of the first users would have their homes.
func (s Store) fittingDepth(src, dst string) int {
	const sample = 200
	homes, seen, best := map[int]int{}, map[string]bool{}, s.Depth
	if s.Levels(dst) <= 0 {
		return best
	}
	eachMailRoot(src, s.Levels(dst)+3, func(root string) bool {
		home := dst + strings.TrimPrefix(root, src)
		if slices.Contains(mailRootNames, filepath.Base(home)) && home != s.Point {
			home = filepath.Dir(home)
		}
		depth, account := len(s.names(home)), s.accountOf(home)
		if depth > s.Depth && !seen[account] { // a deeper home fits while it is alone in its account
			depth = s.Depth
		}
		seen[account] = true
		if homes[depth]++; homes[depth] >= homes[best] {
			best = depth
		}
		return homes[best] < sample
	})
	return best
}

// HoldsMail reports whether a directory has a Maildir or a dbox within three levels.
func HoldsMail(dir string) bool { return !eachMailRoot(dir, 3, func(string) bool { return false }) }

// eachMailRoot yields the outermost Maildirs and dboxes. It returns false if yield did.
func eachMailRoot(dir string, levels int, yield func(string) bool) bool {
	if HasMaildirParts(dir) || isDbox(dir) {
		return yield(dir)
	}
	if levels == 0 {
		return true
	}
	list, _ := os.ReadDir(dir) // the copy reports errors
	return !slices.ContainsFunc(list, func(d fs.DirEntry) bool {
		hidden := d.Name()[0] == '.' && !slices.Contains(mailRootNames, d.Name())
		return d.IsDir() && !hidden && !eachMailRoot(filepath.Join(dir, d.Name()), levels-1, yield)
	})
}

// HasMaildirParts reports whether a directory has cur and new, and these are not folders of a dbox.
func HasMaildirParts(dir string) bool {
	has := func(name string) bool { return unix.Access(dir+name, unix.F_OK) == nil }
	return has("/cur/") && has("/new/") && !has("/cur/dbox-Mails")
}

// CheckSpace fails if the filesystem of a directory, which need not exist yet, has too little free space.
func CheckSpace(dir string, need int64) error {
	var st unix.Statfs_t
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		dir = filepath.Dir(dir)
	}
	if err := unix.Statfs(dir, &st); err != nil {
		return at("free space of", dir, err)
	}
	if free := int64(st.Bavail) * st.Frsize; st.Blocks > 0 && need > free {
		return fmt.Errorf("the source has %d bytes to copy, %s has %d free: %w", need, dir, free, unix.ENOSPC)
	}
	return nil
}
