package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"pillarbox/cmd/internal/trash"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// eachKey calls fn for the wrapped key of each encrypted account below a directory,
// including the removed accounts in the trash.
func eachKey(ctx context.Context, dir string, fn func(vol objstore.VolumeID, key []byte, replace func([]byte) error) error) error {
	err := eachVolume(dir, func(path string, vol objstore.VolumeID, key []byte) error {
		return fn(vol, key, func(wrapped []byte) error { return setAttr(path, seal.KeyAttr, wrapped) })
	})
	if err != nil {
		return err
	}
	m, err := trash.Open(dir)
	if err != nil {
		return err
	}
	defer m.Close()
	removed, err := m.RemovedKeys(ctx)
	if err != nil {
		return err
	}
	for _, a := range removed {
		if err := fn(a.Volume, a.Key, func(wrapped []byte) error { return m.SetKey(ctx, a.Volume, wrapped) }); err != nil {
			return fmt.Errorf("%s (in the trash): %w", a.Path, err)
		}
	}
	return nil
}

// destroyAccountKeys destroys the key of the account at a path and of the removed
// accounts that had that path, and purges their trash.
func destroyAccountKeys(ctx context.Context, path string, sure bool) error {
	_, missing := os.Lstat(path)
	if !errors.Is(missing, fs.ErrNotExist) {
		if err := destroyKeys(path, sure); err != nil {
			return err
		}
		missing = nil
	}
	m, err := trash.Open(path)
	if err != nil {
		return err
	}
	defer m.Close()
	removed, err := m.RemovedKeys(ctx)
	if err != nil {
		return err
	}
	removed = slices.DeleteFunc(removed, func(a trash.RemovedAccount) bool { return a.Path != m.Path })
	if missing != nil && len(removed) == 0 {
		return fmt.Errorf("%s is not an encrypted account, on the mount or in the trash: %w", path, objstore.NotFound)
	}
	if !sure {
		return usageError("this makes all mail of the removed account %s permanently unreadable; add --yes to confirm", path)
	}
	for _, a := range removed {
		if err := m.SetKey(ctx, a.Volume, seal.Destroyed()); err != nil {
			return err
		}
	}
	_, err = m.Purge(ctx, trash.Period{}, false)
	return err
}
