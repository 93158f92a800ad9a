package cachefs

import (
	"context"

	"pillarbox/objstore"
)

// PutFile durably stores a file of up to objstore.ResidentMax bytes, and fills in c.Body and c.Ino.
// It takes one request, or two in an encrypted volume. With c.Filled, it takes the open file c.Ino instead of data.
func PutFile(ctx context.Context, fs *FS, c objstore.PutFile, data []byte) (r objstore.Result, err error) {
	if c.Filled > 0 {
		return putFilled(ctx, fs, c)
	}
	if len(data) > 0 {
		body := objstore.Extent{Len: uint32(len(data)), Kind: objstore.Resident, Data: data}
		if len(data) <= tinyFile {
			body.Kind = objstore.Inline
		}
		c.Body = []objstore.Extent{body}
		if c.Ino, err = inodeForBody(ctx, fs, c.Path.Top); err != nil {
			return r, err
		}
	}
	if r, err = applyFileChange(ctx, fs, c); err != nil {
		fs.orphaned(c.Ino, objstore.ModeRegular) // a purge passes over a file that has got its name
		return r, err
	}
	fs.noteNewName(r.Dir, c.Path.Name(), r.Attr.Ino)
	fs.keepResident(c.Write(), objstore.Committed, r)
	return r, nil
}

// putFilled commits the file's buffered writes with its name, as Link does.
func putFilled(ctx context.Context, fs *FS, c objstore.PutFile) (objstore.Result, error) {
	f, err := fs.acquire(c.Ino)
	if err != nil {
		return objstore.Result{}, err
	}
	defer fs.release(f)
	if err := f.flush(ctx, objstore.Ordered); err != nil {
		return objstore.Result{}, err
	}
	r, err := applyFileChange(ctx, fs, c)
	if err != nil {
		return r, err
	}
	fs.noteNewName(r.Dir, c.Path.Name(), c.Ino)
	fs.levels.named.set(c.Ino, true)
	fs.table.setOrphan(c.Ino, false)
	f.changedElsewhere() // the change has set its mtime
	return r, nil
}

// inodeForBody returns objstore.PutFile.Ino. It commits the inode, so that no other file can get its number.
func inodeForBody(ctx context.Context, fs *FS, dir objstore.Ino) (objstore.Ino, error) {
	encrypted, err := fs.Encrypted(ctx, dir.Volume())
	if err != nil || !encrypted {
		return 0, err
	}
	r, err := fs.apply(ctx, objstore.Create{Parent: dir, Mode: objstore.ModeRegular | 0o600}, objstore.Committed)
	return r.Attr.Ino, err
}

// RemoveFile durably removes the name of a file in one request.
func RemoveFile(ctx context.Context, fs *FS, c objstore.RemoveFile) (objstore.Result, error) {
	return applyFileChange(ctx, fs, c)
}

func applyFileChange(ctx context.Context, fs *FS, c objstore.FileChange) (objstore.Result, error) {
	fs.touch(c.Volume())
	if err := fs.order(ctx, c); err != nil {
		return objstore.Result{}, err
	}
	r, err := fs.apply(ctx, c, objstore.Committed)
	if err == nil {
		fs.orphaned(r.Orphan, objstore.ModeRegular)
	}
	return r, err
}
