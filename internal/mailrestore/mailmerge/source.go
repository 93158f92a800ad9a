package mailmerge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"pillarbox/internal/core/sparse"
	"pillarbox/objstore"
)

// Source has the contents of files, by their inode numbers. It is safe for concurrent use.
type Source interface {
	sparse.Reader
	// Prefetch precedes the reading of many files of one account.
	Prefetch(ctx context.Context, files []objstore.Ino) error
	// CopyXattrs copies the extended attributes that a restored file or directory keeps.
	CopyXattrs(ctx context.Context, from objstore.Ino, to Inode) error
	Encrypted(ctx context.Context, vol objstore.VolumeID) (bool, error)
	// BucketOwner returns the S3 user who has created a volume as a bucket, or "".
	BucketOwner(ctx context.Context, vol objstore.VolumeID) (string, error)
}

// Changes are the store's records about an inode that a rollback needs.
type Changes struct {
	Overwrite *objstore.Overwrite `json:",omitempty"` // of a mail file that was changed in place
	FirstName string              `json:",omitempty"` // see objstore.FirstNameAttr
	Purged    int64               `json:",omitempty"` // of an account's top; see objstore.TrashPurgedAttr

	MovedIn, MovedOut objstore.Move `json:",omitzero"` // of an account's top
}

// ErrDamaged marks the failure of a file that nobody can read any more.
var ErrDamaged = errors.New("its data is missing or damaged")

// IsDamaged tells the loss of a file from an outage.
func IsDamaged(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, objstore.Corrupt) && !errors.Is(err, objstore.Unavailable)
}

// RefuseBucket precedes the creation of a volume's top directory. Through a mount, that would be no bucket, and have no owner.
func RefuseBucket(ctx context.Context, from Source, vol objstore.VolumeID, path string) error {
	owner, err := from.BucketOwner(ctx, vol)
	if err != nil || owner == "" {
		return err
	}
	return fmt.Errorf("%q was a bucket of the S3 user %q; create it again through S3 as that user, with its settings, and repeat the command with --same-owner", path, owner)
}

// ErrNotEncrypted keeps encrypted mail from being stored as plain text.
var ErrNotEncrypted = errors.New("the mail is encrypted, but the account to restore it to is not; " +
	"run 'pillarbox key encrypt' on the domain and move any unencrypted account away")

// CheckEncryption fails with ErrNotEncrypted if only the first of two volumes is encrypted.
func CheckEncryption(ctx context.Context, from Source, fromVol objstore.VolumeID, live Source, liveVol objstore.VolumeID) error {
	if encrypted, err := from.Encrypted(ctx, fromVol); err != nil || !encrypted {
		return err
	}
	if encrypted, err := live.Encrypted(ctx, liveVol); err != nil || encrypted {
		return err
	}
	return ErrNotEncrypted
}

// File is a regular file or a symbolic link that a Source offers.
type File struct {
	From Source
	Name string
	Attr objstore.Attr // a copy gets this owner and mode

	EarlierTextOf objstore.Ino // the live file that had this text before a program overwrote it, or 0
	Entry         objstore.Ino // of its trash entry, or else Attr.Ino; they differ for a deleted file that returns with an earlier text

	text *bytes.Buffer // if set, EachRun needs no Source
}

// TextFile returns a regular file with a text, and with the owner, permissions and times of like.
func TextFile(name, text string, like objstore.Attr) File {
	like.Mode, like.Size, like.HasXattr = objstore.ModeRegular|like.Mode&^objstore.ModeType, uint64(len(text)), false
	return File{Name: name, Attr: like, text: bytes.NewBufferString(text)}
}

// load reads a small file for the next Stage.
func (f *File) load(ctx context.Context) error {
	text := new(bytes.Buffer)
	err := f.ReadRange(ctx, text, 0, f.Attr.Size)
	if err == nil {
		f.text = text
	}
	return err
}

func isSymlink(a objstore.Attr) bool { return a.Mode&objstore.ModeType == objstore.ModeSymlink }

// ReadRange copies the file's bytes from off up to end, or up to its size if that is less.
func (f File) ReadRange(ctx context.Context, w io.Writer, off, end uint64) error {
	if f.From == nil && f.text != nil {
		_, err := w.Write(f.text.Bytes()[min(off, end, f.Attr.Size):min(end, f.Attr.Size)])
		return err
	}
	return sparse.EachPart(ctx, f.From, f.Attr, off, end, func(data []byte, _ uint64) error {
		_, err := w.Write(data)
		return err
	})
}

// Text returns up to limit bytes of the file, or of the link's target.
func (f File) Text(ctx context.Context, limit uint64) (string, error) {
	var text strings.Builder
	err := f.ReadRange(ctx, &text, 0, limit)
	return text.String(), err
}

// EachRun passes the file's data to fn in order, and leaves out its holes.
func (f File) EachRun(ctx context.Context, fn func(data []byte, off uint64) error) error {
	if f.text != nil {
		return fn(f.text.Bytes(), 0)
	}
	return sparse.EachRun(ctx, f.From, f.Attr, fn)
}

// Stage reads a regular file once, into a durable copy without a name.
func (f File) Stage(ctx context.Context, dir Dir) (NewFile, error) {
	if dryRun, refers := dir.(Referrer); refers {
		if f.From != nil {
			f.text = nil // from load
		}
		return dryRun.Refer(f), nil
	}
	out, err := dir.Stage(ctx, f.Name, f.Attr)
	if err != nil {
		return nil, err
	}
	if err = f.EachRun(ctx, func(data []byte, off uint64) error { return out.Write(ctx, data, off) }); err == nil {
		err = out.Finish(ctx)
	}
	if err == nil && f.Attr.HasXattr {
		err = f.From.CopyXattrs(ctx, f.Attr.Ino, out)
	}
	if err != nil {
		out.Close()
		return nil, err
	}
	return out, nil
}

// CopyInto creates a copy, which appears complete or not at all. The caller syncs the directory.
func (f File) CopyInto(ctx context.Context, dir Dir) error {
	if isSymlink(f.Attr) {
		target, err := f.Text(ctx, objstore.MaxSymlink)
		if err != nil {
			return err
		}
		return dir.Symlink(ctx, f.Name, target, f.Attr)
	}
	out, err := f.Stage(ctx, dir)
	if err != nil {
		return err
	}
	defer out.Close()
	return out.Link(ctx)
}

// CopyTo is CopyInto for the path of a directory.
func (f File) CopyTo(ctx context.Context, to Target, dir string) error {
	return to.Change(ctx, dir, func(d Dir) error { return f.CopyInto(ctx, d) })
}

// ListTrash returns the trash of a volume, oldest first. Page returns up to objstore.MaxTrashBatch entries that follow another.
func ListTrash(ctx context.Context, vol objstore.VolumeID, page func(context.Context, objstore.VolumeID, objstore.TrashID) ([]objstore.TrashEntry, error)) (all []objstore.TrashEntry, _ error) {
	for after := (objstore.TrashID{}); ; after = all[len(all)-1].TrashID {
		entries, err := page(ctx, vol, after)
		if all = append(all, entries...); err != nil || len(entries) < objstore.MaxTrashBatch {
			return all, err
		}
	}
}
