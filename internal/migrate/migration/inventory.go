package migration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/migrate/mailimport"
)

// inventory is what a directory of the store still has. The lists have paths relative to top.
type inventory struct {
	store mailimport.Store
	top   string

	accounts []string // with mail
	others   []string // with other files, as in a bucket
	moved    []string // links to accounts that have moved out
	broken   []string // says which moved accounts are not usable on this host

	files     map[string]time.Time // above the accounts, with their modification times
	targets   map[string]bool      // the directories that accounts have moved to
	entrances map[string]bool      // the directories outside the store that have links to its accounts below them
}

func (c *inventory) read(ctx context.Context, dir string) error {
	return eachEntry(filepath.Join(c.top, dir), func(name string) error {
		rel := filepath.Join(dir, name)
		path := filepath.Join(c.top, rel)
		if strings.HasPrefix(name, ownPrefix) {
			return nil
		}
		info, err := os.Lstat(path)
		switch {
		case err != nil:
			return err
		case info.Mode().Type() == os.ModeSymlink:
			c.addLink(rel)
		case !info.IsDir():
			if info.Size() > 0 {
				c.files[rel] = info.ModTime()
			}
		case isMaildirPart(path):
			if name != "tmp" && hasFiles(path) {
				c.accounts = append(c.accounts, rel)
			}
		case c.store.Levels(path) > 0 && name[0] != '.' && !mailimport.IsFolderTree(path):
			return c.read(ctx, rel)
		case holdsMail(path):
			c.accounts = append(c.accounts, rel)
			err = c.addEntrances(path)
		case hasFiles(path):
			c.others = append(c.others, rel)
			err = c.addEntrances(path)
		}
		return errors.Join(err, ctx.Err())
	})
}

func (c *inventory) addEntrances(account string) error {
	origin, err := originOf(account)
	if linksTo(origin, account) {
		for dir := origin; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			c.entrances[dir] = true
		}
	}
	return err
}

func (c *inventory) addLink(rel string) {
	link := filepath.Join(c.top, rel)
	written, _, missing := resolveLink(link)
	if written == "" || mountpoint.Within(written, c.store.Point) { // an alias
		return
	}
	// Another host can have a directory of the same name, but lacks the records of the move.
	target := written
	for target != "/" && !isDir(recordsDir(target)) {
		target = filepath.Dir(target)
	}
	if target == "/" && !strings.HasSuffix(written, "/"+rel) { // the admin's own link
		return
	}
	c.moved = append(c.moved, rel)
	switch {
	case target == "/":
		c.broken = append(c.broken, fmt.Sprintf("%s has moved to %s on a disk that this host does not have", link, written))
	case missing:
		c.broken = append(c.broken, fmt.Sprintf("%s links to %s, which is missing; if the account was deleted, remove the link", link, written))
	case !c.targets[target]:
		if c.targets[target] = true; hasRecords(target) {
			c.broken = append(c.broken, fmt.Sprintf("the move to %s is unfinished; repeat 'pillarbox migrate --back'", target))
		}
	}
}

// uncopiedFiles returns the files above the accounts that have no current copy outside the store.
func (c *inventory) uncopiedFiles() (list []string) {
	for rel, modified := range c.files {
		copied := false
		for target := range c.targets {
			info, err := os.Stat(filepath.Join(target, rel))
			copied = copied || err == nil && info.ModTime().Unix() >= modified.Unix()
		}
		if !copied {
			list = append(list, rel)
		}
	}
	return list
}

// hasRecords reports whether a switch may be unfinished or unchecked.
func hasRecords(src string) bool {
	return eachEntry(recordsDir(src), func(name string) error {
		if filepath.Ext(name) == ".json" {
			return os.ErrExist
		}
		return nil
	}) != nil
}

// needsStore reports whether a directory, or an account below it, would be unreachable without the store.
func (c *inventory) needsStore(dir string) bool { return c.entrances[dir] || passesThrough(dir, c.top) }

// passesThrough reports whether the resolution of a path enters a directory. It does not read that directory, which may be unmounted.
func passesThrough(path, dir string) bool {
	const maxLinks = 40
	at, names := "/", strings.Split(path, "/")
	for links := 0; len(names) > 0 && links < maxLinks; {
		next := filepath.Join(at, names[0])
		if names = names[1:]; next == dir {
			return true
		}
		target, err := os.Readlink(next)
		if err != nil {
			at = next
			continue
		}
		if links++; filepath.IsAbs(target) {
			at = "/"
		}
		names = append(strings.Split(target, "/"), names...)
	}
	return false
}
