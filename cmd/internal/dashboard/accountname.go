package dashboard

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/terminal"
	"pillarbox/internal/trash"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// accountName is an account's path below the mount point, such as example.org/alice.
// The account need not exist.
type accountName string

// String is the name for display.
func (a accountName) String() string { return terminal.Quote(string(a)) }

// URL is the address of the account's page.
func (a accountName) URL() string { return "/account?name=" + url.QueryEscape(string(a)) }

// QuotaURL receives the quota form. Unlike a form field, a URL preserves every byte of the name.
func (a accountName) QuotaURL() string { return "/account/quota?name=" + url.QueryEscape(string(a)) }

func parseAccountName(s string, depth int) (accountName, error) {
	if !isRelativePath(s) || strings.Count(s, "/") != depth-1 {
		return "", fmt.Errorf("%q is not an account; accounts are the directories at depth %d below the mount point", s, depth)
	}
	return accountName(s), nil
}

// parseName also accepts a bucket, which has a quota and a trash as an account does.
func (s *store) parseName(text string) (accountName, error) {
	if objstore.CheckName(text) == nil {
		if ino, err := inodeOf(filepath.Join(s.point, text)); err == nil && (quota.Dir{Ino: ino}).IsAccount() {
			return accountName(text), nil
		}
	}
	return parseAccountName(text, s.depth)
}

// isRelativePath reports whether a path consists of file names, without "." and "..".
func isRelativePath(s string) bool {
	return !slices.ContainsFunc(strings.Split(s, "/"), func(name string) bool { return objstore.CheckName(name) != nil })
}

// openPath opens an account, or a relative path in it. It refuses symbolic links, because
// a user can create one that leads to another account.
func (s *store) openPath(account accountName, below string) (*trash.Mount, error) {
	if below != "" && !isRelativePath(below) {
		return nil, fmt.Errorf("%q is not a path in the account", below)
	}
	if _, err := s.mount(); err != nil {
		return nil, err
	}
	path := filepath.Join(s.point, string(account), below)
	m, err := admin.OpenTrash(path)
	if err == nil && m.Path != path {
		m.Close()
		return nil, fmt.Errorf("%s leads through a symbolic link to %s, which the dashboard does not follow", path, m.Path)
	}
	return m, err
}

func inodeOf(path string) (objstore.Ino, error) {
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		return 0, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	return objstore.Ino(st.Ino), nil
}

// exactNames maps inodes to the accounts whose names are not UTF-8. JSON replaces such bytes.
func (s *store) exactNames() map[objstore.Ino]accountName {
	level := []string{""}
	for range s.depth {
		var below []string
		for _, dir := range level {
			entries, _ := os.ReadDir(filepath.Join(s.point, dir)) // its accounts keep their inexact names
			for _, e := range entries {
				if e.IsDir() {
					below = append(below, filepath.Join(dir, e.Name()))
				}
			}
		}
		level = below
	}
	names := map[objstore.Ino]accountName{}
	for _, name := range slices.DeleteFunc(level, utf8.ValidString) {
		if ino, err := inodeOf(filepath.Join(s.point, name)); err == nil {
			names[ino] = accountName(name)
		}
	}
	return names
}
