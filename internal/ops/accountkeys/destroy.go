package accountkeys

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/discard"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/seal"
)

// Destroy destroys the key of the account at a path and of the removed
// accounts that had that path, and purges their trash. Unless confirmed, it only checks.
func (a Accounts) Destroy(ctx context.Context, path string, confirmed bool) error {
	_, err := os.Lstat(path)
	found := !errors.Is(err, fs.ErrNotExist)
	if found {
		if err := a.checkTrash(ctx, path); err != nil {
			return fmt.Errorf("no key was destroyed, because the trash cannot be read: %w", err)
		}
		if err := destroyLive(path, confirmed); err != nil {
			return err
		}
	}
	err = a.withRemovedKeys(ctx, path, func(m *trash.Mount, removed []trash.RemovedAccount) error {
		removed = slices.DeleteFunc(removed, func(r trash.RemovedAccount) bool { return r.Path != m.Path })
		if found = found || len(removed) > 0; !found {
			return nil
		}
		if err := discard.DestroyKeys.Check(fmt.Errorf("this makes all mail of the removed account %s permanently unreadable", path), confirmed); err != nil {
			return err
		}
		for _, r := range removed {
			if err := m.SetKey(ctx, r.Volume, seal.Destroyed()); err != nil {
				return err
			}
		}
		_, err := m.Purge(ctx, merge.Period{}, false)
		return err
	})
	if err == nil && !found {
		return fmt.Errorf("%s is not an encrypted account, on a mount or in its trash: %w", path, objstore.NotFound)
	}
	return err
}

// checkTrash makes the reads that follow the destruction of a live account's key.
func (a Accounts) checkTrash(ctx context.Context, path string) error {
	m, err := trash.Open(path, a.Trash)
	if err != nil {
		return nil //nolint:nilerr // destroyLive or withRemovedKeys explains it
	}
	defer m.Close()
	if _, err = m.RemovedKeys(ctx); err == nil {
		_, err = m.Purge(ctx, merge.Period{}, true)
	}
	if trash.IsOutOfReach(err) {
		return nil
	}
	return err
}

func destroyLive(path string, confirmed bool) error {
	if err := mountpoint.RequireMounted(path); err != nil {
		return err
	}
	if _, err := getAttr(path, seal.KeyAttr); errors.Is(err, unix.ENODATA) {
		return fmt.Errorf("%s is not an encrypted account's directory", path)
	} else if err != nil {
		return err
	}
	if top, err := isTop(path); err != nil {
		return err
	} else if top {
		return fault.Usage.Errorf("%s is the mount point: give an account's directory", path)
	}
	if _, err := getAttr(path, objstore.PlaintextAttr); err == nil {
		return fmt.Errorf("%s still has unencrypted mail, which would stay readable; run 'pillarbox key convert' first", path)
	} else if !errors.Is(err, unix.ENODATA) {
		return err
	}
	if err := discard.DestroyKeys.Check(fmt.Errorf("this makes all mail in %s permanently unreadable", path), confirmed); err != nil {
		return err
	}
	if err := setAttr(path, seal.KeyAttr, seal.Destroyed()); err != nil {
		return err
	}
	return filepath.WalkDir(path, func(name string, e os.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			err = dropPlaintext(name)
		}
		if errors.Is(err, fs.ErrNotExist) && name != path {
			return nil
		}
		return err
	})
}

// dropPlaintext evicts a file from this host's page cache. Its new modification time makes every
// other host discard its pages before it serves the file again.
func dropPlaintext(name string) error {
	if err := os.Chtimes(name, time.Time{}, time.Now()); err != nil {
		return fmt.Errorf("the key is destroyed, but other hosts may still serve cached mail; repeat the command: %w", err)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil // the file is already unreadable
	}
	defer func() { _ = f.Close() }() // it was only opened
	return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}
