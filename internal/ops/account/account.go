// Package account creates, renames and removes the accounts of a mount, and sets their quotas.
// The commands, the dashboard's pages and its API all call it.
//
// It never follows a symbolic link below the mount point, because a mail user can create one
// that leads to another account. It does not decide who may call it; see package access.
package account

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/quota"
)

// Name is the path of an account or a domain below the mount point, such as example.org/alice. It need not exist.
type Name string

// ParseName accepts a path that consists of file names, without "." and "..".
func ParseName(text string) (Name, error) {
	if slices.ContainsFunc(strings.Split(text, "/"), func(name string) bool { return objstore.CheckName(name) != nil }) {
		return "", fault.Usage.Errorf("%q is not a path below the mount point; give the domain's and the account's directory, separated by a slash", text)
	}
	return Name(text), nil
}

// checkNew refuses a name that the store would not make an account, that looks like another, or that doveadm takes as a pattern.
func (n Name) checkNew() error {
	for name := range strings.SplitSeq(string(n), "/") {
		switch {
		case strings.HasPrefix(name, ".") || name == "lost+found":
			return fault.Usage.Errorf("%q: the name of an account or a domain must not begin with a dot, or be lost+found", n)
		case name != strings.TrimSpace(name) || strings.ContainsFunc(name, unicode.IsControl) || strings.ContainsAny(name, "*?"):
			return fault.Usage.Errorf("%q: a new name must not have a blank at either end, a control character, * or ?", n)
		}
	}
	return nil
}

// Store is a mount.
type Store struct {
	Point       string // resolved
	Layout      objstore.AccountLayout
	DovecotConf string // "" for the default configuration
}

// At returns the store that has a path, and the path's name in it. It follows only the links that lead to the mount.
func At(ctx context.Context, path string) (Store, Name, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return Store{}, "", err
	}
	parent, err := mountpoint.Resolve(filepath.Dir(path))
	if err != nil {
		return Store{}, "", err
	}
	mount, err := mountpoint.OfStore(parent)
	if err != nil {
		return Store{}, "", err
	}
	status, err := adminapi.Status.Call(ctx, adminapi.MountAt(mount), adminapi.None{})
	if err != nil {
		return Store{}, "", adminapi.NeedsRoot(err)
	}
	s := Store{Point: mount.Point, Layout: objstore.AccountLayout{Depth: status.Depth, HashedHomes: status.HashedHomes}}
	top := path
	for above := filepath.Dir(top); above != top; above = filepath.Dir(above) {
		if resolved, err := mountpoint.Resolve(above); err == nil && resolved == s.Point {
			top = above
			break
		} else if above == "/" {
			return s, "", fault.Usage.Errorf("%q leads through a symbolic link; give the path below %q", path, s.Point)
		}
	}
	name, err := ParseName(strings.TrimPrefix(path, top+"/"))
	return s, name, err
}

// Path returns the absolute path of a name.
func (s Store) Path(n Name) string { return filepath.Join(s.Point, string(n)) }

func (s Store) mount() adminapi.Target { return adminapi.Mount(s.Point) }

// CheckDepth fails unless a new directory of this name would be an account.
func (s Store) CheckDepth(n Name) error {
	if !s.Layout.AtAccountDepth(string(n)) {
		return fault.Usage.Errorf("%q is not an account; accounts are the directories at depth %d below the mount point", n, s.Layout.Depth)
	}
	return nil
}

// Find returns an existing account or domain. It fails with objstore.NotFound if the path is missing.
func (s Store) Find(n Name) (quota.Dir, error) {
	dir, err := s.open(n)
	if err != nil {
		return quota.Dir{}, err
	}
	defer closeDir(dir)
	return describe(dir)
}

// FindAccount is Find for an account.
func (s Store) FindAccount(n Name) (quota.Dir, error) {
	dir, err := s.Find(n)
	if err == nil && !dir.IsAccount() {
		return dir, fault.Usage.Errorf("%q is not an account; accounts are the directories at depth %d below the mount point", n, s.Layout.Depth)
	}
	return dir, err
}

// Stat returns the attributes of an account's top directory, or zero ones if the account does not exist.
func (s Store) Stat(ctx context.Context, n Name) (objstore.Attr, error) {
	dir, err := s.FindAccount(n)
	if errors.Is(err, objstore.NotFound) {
		return objstore.Attr{}, nil
	} else if err != nil {
		return objstore.Attr{}, err
	}
	top, err := adminapi.Unpack(adminapi.StatTrashed.Call(ctx, s.mount(), dir.Ino))
	return top.Attr, err
}

// open returns a directory, or the mount point for ".".
func (s Store) open(n Name) (*os.File, error) {
	if _, err := s.mount()(); err != nil { // the bare mount point must not pass for an empty store
		return nil, err
	}
	dir, err := os.Open(s.Point)
	if err != nil || n == "." {
		return dir, err
	}
	for name := range strings.SplitSeq(string(n), "/") {
		next, err := openIn(dir, name)
		closeDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, objstore.NotFound.Errorf("%q does not exist", s.Path(n))
		} else if err != nil {
			return nil, err
		}
		dir = next
	}
	return dir, nil
}

func openIn(dir *os.File, name string) (*os.File, error) {
	path := filepath.Join(dir.Name(), name)
	fd, err := unix.Openat(int(dir.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return nil, fault.Usage.Errorf("%q is a symbolic link or a file, and not a directory; give the account's own path", path)
	} else if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

func closeDir(dir *os.File) { _ = dir.Close() } // it was opened for reading

func stat(dir *os.File) (st unix.Stat_t, _ error) {
	if err := unix.Fstat(int(dir.Fd()), &st); err != nil {
		return st, &fs.PathError{Op: "stat", Path: dir.Name(), Err: err}
	}
	return st, nil
}

func describe(dir *os.File) (quota.Dir, error) {
	st, err := stat(dir)
	return quota.Dir{Ino: objstore.Ino(st.Ino), Path: dir.Name()}, err
}

// Doubts are the reasons for which a change is probably a mistake. As an error, they ask for a confirmation.
type Doubts []string

func (d Doubts) Error() string { return strings.Join(d, "; ") }

// Confirm decides whether a change proceeds despite doubts. It returns nil if it does.
type Confirm func(Doubts) error

// Confirmed returns the Confirm of a caller that has given its answer in advance.
func Confirmed(yes bool) Confirm {
	return func(d Doubts) error {
		if yes {
			return nil
		}
		return d
	}
}
