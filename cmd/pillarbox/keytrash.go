package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/trash"
	"pillarbox/internal/terminal"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// withRemovedKeys calls fn with the removed encrypted accounts at or below a path. On a
// mount without access to the trash it only warns, because live accounts can still be changed.
func withRemovedKeys(c *cli.Context, path string, fn func(*trash.Mount, []trash.RemovedAccount) error) error {
	var removed []trash.RemovedAccount
	m, err := trash.Open(path)
	if err == nil {
		defer m.Close()
		removed, err = m.RemovedKeys(c.Context)
	}
	if trash.IsOutOfReach(err) {
		return warn(c.App.ErrWriter, "the trash was left out: "+terminal.OneLine(err))
	}
	if err != nil {
		return err
	}
	return fn(m, removed)
}

// eachKey calls fn for the wrapped key of each encrypted account below a directory,
// including the removed accounts in the trash.
func eachKey(c *cli.Context, dir string, fn func(vol objstore.VolumeID, key []byte, replace func([]byte) error) error) error {
	err := eachVolume(dir, func(path string, vol objstore.VolumeID, key []byte) error {
		return fn(vol, key, func(wrapped []byte) error { return setAttr(path, seal.KeyAttr, wrapped) })
	})
	if err != nil {
		return err
	}
	return withRemovedKeys(c, dir, func(m *trash.Mount, removed []trash.RemovedAccount) error {
		for _, a := range removed {
			if err := fn(a.Volume, a.Key, func(wrapped []byte) error { return m.SetKey(c.Context, a.Volume, wrapped) }); err != nil {
				return fmt.Errorf("%s (in the trash): %w", a.Path, err)
			}
		}
		return nil
	})
}

// destroyAccountKeys destroys the key of the account at a path and of the removed
// accounts that had that path, and purges their trash.
func destroyAccountKeys(c *cli.Context, path string, sure bool) error {
	_, err := os.Lstat(path)
	found := !errors.Is(err, fs.ErrNotExist)
	if found {
		if err := destroyKeys(path, sure); err != nil {
			return err
		}
	}
	err = withRemovedKeys(c, path, func(m *trash.Mount, removed []trash.RemovedAccount) error {
		removed = slices.DeleteFunc(removed, func(a trash.RemovedAccount) bool { return a.Path != m.Path })
		if found = found || len(removed) > 0; !found {
			return nil
		}
		if !sure {
			return usageError("this makes all mail of the removed account %s permanently unreadable; add --yes to confirm", path)
		}
		for _, a := range removed {
			if err := m.SetKey(c.Context, a.Volume, seal.Destroyed()); err != nil {
				return err
			}
		}
		_, err := m.Purge(c.Context, trash.Period{}, false)
		return err
	})
	if err == nil && !found {
		return fmt.Errorf("%s is not an encrypted account, on a mount or in its trash: %w", path, objstore.NotFound)
	}
	return err
}
