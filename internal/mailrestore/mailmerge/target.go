package mailmerge

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"pillarbox/objstore"
)

// Target is the store that receives mail. Its paths are absolute. It must not read or write through
// symbolic links, because users can create links to other accounts.
//
// Its errors match fs.ErrNotExist for a missing name, and fs.ErrExist for one that is taken.
type Target interface {
	// Root returns the path of the store's root directory.
	Root() string
	// Stat returns nil if the file is missing.
	Stat(ctx context.Context, path string) (*objstore.Attr, error)
	// List returns at least the names, inode numbers and types of a directory's entries.
	List(ctx context.Context, dir string) ([]objstore.DirEntry, error)
	// Read returns up to limit bytes of a regular file, or "" if it is missing.
	Read(ctx context.Context, path string, limit int64) (string, error)
	Readlink(ctx context.Context, path string) (string, error)
	// Append durably extends a file, if it exists, by text that depends on its first limit bytes.
	Append(ctx context.Context, path string, limit int64, more func(old string) string) error
	// Change calls fn with an open directory.
	Change(ctx context.Context, dir string, fn func(Dir) error) error
	// WithLock calls fn while it holds a mail server's lock file.
	WithLock(ctx context.Context, path string, fn func() error) error
}

// Dir is an open directory of a Target. It is safe for concurrent use.
type Dir interface {
	// Mkdir creates a directory with the owner and mode of another, unless the name exists.
	Mkdir(ctx context.Context, name string, like objstore.Attr) error
	// MkdirWith is Mkdir, and calls prepare for the new directory.
	MkdirWith(ctx context.Context, name string, like objstore.Attr, prepare func(Inode) error) (made bool, _ error)
	Symlink(ctx context.Context, name, target string, like objstore.Attr) error
	// Stage creates a file that gets its name later.
	Stage(ctx context.Context, name string, like objstore.Attr) (NewFile, error)
	// Rename replaces a file.
	Rename(ctx context.Context, from, to string) error
	Remove(ctx context.Context, name string) error
	Rmdir(ctx context.Context, name string) error
	// Sync makes the directory's changes durable. It fails if one was lost since the directory was opened.
	Sync(ctx context.Context) error
}

// Inode is a new file or directory of a Target.
type Inode interface {
	Ino() (objstore.Ino, error)
	SetXattr(ctx context.Context, name string, value []byte) error
}

// NewFile is a file that appears complete or not at all.
type NewFile interface {
	Inode
	Write(ctx context.Context, data []byte, off uint64) error
	// Finish makes the contents durable, and sets the size, owner, mode and times that Stage was given.
	Finish(ctx context.Context) error
	Link(ctx context.Context) error
	// LinkUnsynced is Link for a caller that syncs the directory afterwards. It need not wait for a commit.
	LinkUnsynced(ctx context.Context) error
	// Close discards the file unless it was linked.
	Close()
}

// WriteFile creates a file with a text.
func WriteFile(ctx context.Context, dir Dir, name, text string, like objstore.Attr) error {
	like.Size = uint64(len(text))
	out, err := dir.Stage(ctx, name, like)
	if err != nil {
		return err
	}
	defer out.Close()
	if err := out.Write(ctx, []byte(text), 0); err != nil {
		return err
	}
	if err := out.Finish(ctx); err != nil {
		return err
	}
	return out.Link(ctx)
}

// Remove removes a file if it exists.
func Remove(ctx context.Context, to Target, file string) error {
	err := to.Change(ctx, path.Dir(file), func(dir Dir) error { return dir.Remove(ctx, path.Base(file)) })
	if err = ignoring(fs.ErrNotExist, err); err != nil {
		return fmt.Errorf("remove %q: %w", file, err)
	}
	return nil
}

// SyncDir makes the changes of a directory durable.
func SyncDir(ctx context.Context, to Target, path string) error {
	return to.Change(ctx, path, func(dir Dir) error { return dir.Sync(ctx) })
}

// replace writes a file under a temporary name in its directory, and renames it.
func replace(ctx context.Context, to Target, file, temporary, text string, like objstore.Attr) error {
	return to.Change(ctx, path.Dir(file), func(dir Dir) error {
		if err := ignoring(fs.ErrNotExist, dir.Remove(ctx, temporary)); err != nil { // only a crash leaves one
			return err
		}
		if err := WriteFile(ctx, dir, temporary, text, like); err != nil {
			return err
		}
		if err := dir.Rename(ctx, temporary, path.Base(file)); err != nil {
			return err
		}
		return dir.Sync(ctx)
	})
}

func ignoring(expected, err error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}
