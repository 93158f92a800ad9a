package migration

// A control panel deletes and renames homes during a migration, and so changes only their links.
// The store therefore notes on each account under which old path it was last seen.

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/internal/core/disk"
	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
)

const originAttr = objstore.LocalAttrPrefix + "migrated"

// originOf returns "" unless a migration has moved the directory.
func originOf(dir string) (string, error) { return readAttr(dir, originAttr) }

// readAttr returns "" if the file or its attribute is missing.
func readAttr(path, name string) (string, error) {
	buf := make([]byte, unix.PathMax)
	switch n, err := unix.Lgetxattr(path, name, buf); {
	case err == nil:
		return string(buf[:n]), nil
	case slices.Contains([]error{unix.ENODATA, unix.ENOTSUP, unix.ENOENT, unix.ENOTDIR}, err):
		return "", nil
	default:
		return "", fmt.Errorf("read the attribute %s of %s: %w", name, path, err)
	}
}

func setOrigin(dir, origin string) error {
	if err := unix.Lsetxattr(dir, originAttr, []byte(origin), 0); err != nil {
		return fmt.Errorf("note the old path of %s: %w", dir, err)
	}
	return nil
}

// followPanel repeats the old side's renames in the store, and finds the accounts that were deleted there.
func (m *migration) followPanel() error {
	causes := map[string]error{}
	for again := true; again; { // a rename can free the name for another
		again = false
		clear(causes)
		err := m.walk(func(n node) error {
			var err error
			switch {
			case n.kind == renamedNode:
				if err = m.rename(n.rel); err == nil {
					again = !m.DryRun
				}
			case n.kind == movedNode && !m.DryRun && isDir(m.to(n.rel)):
				err = m.confirmLink(n.rel)
			}
			if err != nil {
				causes[n.rel] = err
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, rel := range slices.Sorted(maps.Keys(causes)) {
		if err := m.fail(rel, causes[rel]); err != nil {
			return err
		}
	}
	if m.Back {
		return nil
	}
	return m.findDeleted()
}

// rename gives an account the name that its link has now. The link leads to the account at every moment.
func (m *migration) rename(rel string) error {
	was := m.linkedAccount(rel)
	from, to := m.to(was), m.to(rel)
	if exists(to) && !linksTo(to, to) {
		return fmt.Errorf("its link was renamed, but %s is another user's; give the link an unused name, repeat the command, and then rename it again", to)
	}
	if origin, err := originOf(from); err != nil {
		return err
	} else if m.Back || origin != m.from(was) {
		return fmt.Errorf("only its link was renamed; move %s to %s, and point the link there", from, to)
	}
	if m.DryRun {
		m.notice(fmt.Sprintf("%s was renamed to %s, and will be renamed in the store", was, rel))
		return nil
	}
	if err := m.makeParents(filepath.Dir(rel)); err != nil {
		return err
	}
	if err := os.Symlink(to, to); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_EXCHANGE); err != nil {
		return errors.Join(fmt.Errorf("its link was renamed, but %s cannot become %s: %w", from, to, err), removeOwnLink(to))
	}
	m.report.Renamed++
	m.notice(fmt.Sprintf("%s was renamed to %s, so its account is renamed too", was, rel))
	return errors.Join(disk.SyncDir(filepath.Dir(to)), m.confirmLink(rel))
}

// confirmLink makes the old path of a moved account a direct link, and notes that path. It also finishes a rename.
func (m *migration) confirmLink(rel string) error {
	from, to := m.from(rel), m.to(rel)
	if !linksTo(from, to) {
		if err := retarget(filepath.Dir(from), from, to); err != nil {
			return err
		}
	}
	origin, err := originOf(to)
	if err != nil || m.Back || origin == from {
		return err
	}
	if before, ok := m.counterpart(origin); ok && linksTo(before, to) {
		if err := removeOwnLink(before); err != nil {
			return err
		}
	}
	return setOrigin(to, from)
}

// removeOwnLink hides a link first, so that a restore from the trash cannot turn it into an alias.
func removeOwnLink(link string) error {
	hidden := filepath.Join(filepath.Dir(link), ownPrefix+"link")
	if err := os.Rename(link, hidden); err != nil {
		return err
	}
	return os.Remove(hidden)
}

// findDeleted reports the moved accounts that the old side no longer leads to, or sets them aside.
func (m *migration) findDeleted() error {
	deleted, native, err := m.listUnlinked()
	if len(native) > 0 {
		m.notice(fmt.Sprintf("%s only in the store, such as %s; remove any that belongs to a deleted user", plural.Count(len(native), "account or alias exists", "accounts or aliases exist"), native[0]))
	}
	if err != nil || len(deleted) == 0 {
		return err
	}
	renamed, whole := map[string]bool{}, m.tree
	whole.selection = selection{}
	if err := whole.walk(func(n node) error { renamed[m.linkedAccount(n.rel)] = true; return nil }); err != nil {
		return err
	}
	for _, rel := range deleted {
		if renamed[rel] {
			continue
		}
		if err := m.setAside(rel); err != nil {
			if err := m.fail(rel, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// parallelLookups is how many accounts of the store are examined at a time. Each needs a round trip.
const parallelLookups = 32

// listUnlinked returns the store's accounts that the old side does not lead to: moved ones, and those that it lacks.
func (m *migration) listUnlinked() (deleted, native []string, _ error) {
	var mu sync.Mutex
	add := func(list *[]string, rel string) {
		mu.Lock()
		defer mu.Unlock()
		*list = append(*list, rel)
	}
	var lookups errgroup.Group
	lookups.SetLimit(parallelLookups)
	err := m.walkStore(".", func(rel string) {
		lookups.Go(func() error {
			if m.hasMoved(rel) {
				return nil
			}
			var origin string
			info, err := os.Lstat(m.to(rel))
			if err == nil {
				origin, err = originOf(m.to(rel))
			}
			switch {
			case errors.Is(err, fs.ErrNotExist): // it was removed meanwhile
			case err != nil:
				return fmt.Errorf("check whether the user of %s was deleted: %w", rel, err)
			case info.Mode()&(fs.ModeDir|fs.ModeSymlink) == 0:
			case origin == m.from(rel):
				add(&deleted, rel)
			case !exists(m.from(rel)) && exists(m.from(filepath.Dir(rel))):
				add(&native, rel)
			}
			return nil
		})
	})
	err = errors.Join(err, lookups.Wait())
	slices.Sort(deleted)
	slices.Sort(native)
	return deleted, native, err
}

// walkStore visits the selected accounts, aliases and files of the store. It examines only the entries above the accounts.
func (m *migration) walkStore(dir string, visit func(rel string)) error {
	return eachEntry(m.to(dir), func(name string) error {
		rel := filepath.Join(dir, name)
		if strings.HasPrefix(name, ownPrefix) || !m.selects(rel) {
			return nil
		}
		if m.aboveAccounts(rel) && isDir(m.to(rel)) {
			if origin, err := originOf(m.to(rel)); err != nil {
				return err
			} else if origin == "" {
				return m.walkStore(rel, visit)
			}
		}
		visit(rel)
		return nil
	})
}

// setAside takes a deleted user's account out of the way of the next user with that address.
func (m *migration) setAside(rel string) error {
	for dir := filepath.Dir(rel); dir != "."; dir = filepath.Dir(dir) {
		if _, err := os.Stat(m.from(dir)); err != nil && exists(m.from(dir)) {
			return fmt.Errorf("its old path cannot be checked; mount the disk that %s links to: %w", m.from(dir), err)
		}
	}
	if _, err := currentStat(m.from(rel)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !m.Delete {
		return fmt.Errorf("its link %s was removed, but %s still has the mail, which a new user of that name would get; "+
			"if the user was deleted, repeat the command with --delete, and otherwise restore the link", m.from(rel), m.to(rel))
	}
	to := m.to(rel)
	aside := filepath.Join(filepath.Dir(to), fmt.Sprintf("%sdeleted.%s.%d", ownPrefix, shortName(to), time.Now().UnixMilli()))
	if m.DryRun {
		m.notice(rel + " was deleted, and its account will be set aside")
		return nil
	}
	if err := os.Rename(to, aside); err != nil {
		return fmt.Errorf("it was deleted, but its account cannot be set aside; see 'pillarbox hold ls': %w", err)
	}
	m.report.Deleted++
	m.notice(fmt.Sprintf("%s was deleted; its mail stays in %s until you remove that", rel, aside))
	return disk.SyncDir(filepath.Dir(to))
}
