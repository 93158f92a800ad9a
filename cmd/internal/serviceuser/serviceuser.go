// Package serviceuser keeps the directories of unprivileged daemons usable when
// root works in them. It acts only on directories that the user pillarbox owns.
package serviceuser

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// Name is the system user that the packages create.
const Name = "pillarbox"

// account is the user Name.
type account struct {
	*user.User
	uid, gid int
}

// owner returns the service user if this process is root and that user owns dir, and otherwise nil.
func owner(dir string) (*account, error) {
	var st syscall.Stat_t
	if os.Geteuid() != 0 || syscall.Stat(dir, &st) != nil || st.Uid == 0 {
		return nil, nil
	}
	u, err := user.Lookup(Name)
	if _, missing := errors.AsType[user.UnknownUserError](err); missing {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look up the owner of %s: %w", dir, err)
	}
	if u.Uid != strconv.FormatUint(uint64(st.Uid), 10) {
		return nil, nil
	}
	gid, err := strconv.Atoi(u.Gid)
	return &account{u, int(st.Uid), gid}, err
}

// Become makes a root process run as the service user from now on, if that user
// owns dir. A daemon that root starts by hand then leaves no files that its service cannot open.
func Become(dir string) error {
	a, err := owner(dir)
	if a == nil || err != nil {
		return err
	}
	if err := a.become(); err != nil {
		return fmt.Errorf("switch to user %s, which owns %s: %w", Name, dir, err)
	}
	return nil
}

func (a *account) become() error {
	ids, err := a.GroupIds()
	if err != nil {
		return err
	}
	groups := make([]int, len(ids))
	for i, id := range ids {
		if groups[i], err = strconv.Atoi(id); err != nil {
			return err
		}
	}
	// Package syscall applies these to all threads.
	if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(a.gid)); err != nil {
		return err
	}
	return syscall.Setuid(a.uid)
}

// HandOver gives the files that root created in dir to the service user, if that user owns dir.
func HandOver(dir string) error {
	a, err := owner(dir)
	if a == nil || err != nil {
		return err
	}
	if err := a.chownTree(dir); err != nil {
		return fmt.Errorf("give the files in %s to user %s: %w", dir, Name, err)
	}
	return nil
}

// Give makes the service user the owner of a file, or of a directory and its contents.
func Give(path string) error {
	u, err := user.Lookup(Name)
	if err != nil {
		return err
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	st, err := os.Stat(path)
	switch err := errors.Join(uidErr, gidErr, err); {
	case err != nil:
		return err
	case st.IsDir():
		return (&account{u, uid, gid}).chownTree(path)
	}
	return os.Chown(path, uid, gid)
}

// chownTree does not follow links out of dir, because the service user can create them.
func (a *account) chownTree(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	return fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case path == "lost+found":
			return fs.SkipDir
		}
		return root.Lchown(path, a.uid, a.gid)
	})
}

// Explain adds the remedy to an error about a file that an unprivileged process may not open.
func Explain(err error) error {
	pathErr, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(pathErr, syscall.EACCES) || os.Geteuid() == 0 {
		return err
	}
	name := strconv.Itoa(os.Geteuid())
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	return fmt.Errorf("%w; this process runs as user %s, which must own its directories and its key, pool and token files (chown -R %[2]s: PATH)", err, name)
}
