// Package durable writes small files so that they survive a crash.
package durable

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// Write creates or truncates a file with mode 0600, writes data and syncs it.
func Write(name string, data []byte) error { return write(name, name, data) }

func write(name, replaced string, data []byte) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, KeepOwner(f, replaced), f.Sync(), f.Close())
}

// Replace replaces a file atomically, through name + ".tmp".
func Replace(name string, data []byte) error {
	if err := write(name+".tmp", name, data); err != nil {
		return err
	}
	if err := os.Rename(name+".tmp", name); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(name))
}

// SyncDir makes the entries of a directory durable.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
