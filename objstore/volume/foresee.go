package volume

import (
	"encoding/binary"
	"errors"

	"pillarbox/objstore"
)

// Known is what a client knows of a volume that nobody else changes. ok is false where it
// knows nothing.
type Known interface {
	Attr(ino objstore.Ino) (a objstore.Attr, ok bool)
	// Entry is what a name leads to, and of which type; an Ino of 0: there is no such name.
	Entry(dir objstore.Ino, name string) (ino objstore.Ino, typ uint32, ok bool)
	// Extents are all that a file has.
	Extents(ino objstore.Ino) (list []objstore.Extent, ok bool)
}

// ErrUnknown says that what becomes of a change depends on what a client does not know.
var ErrUnknown = errors.New("not known here")

// Foreseen is what a change will bring about.
type Foreseen struct {
	objstore.Result
	Next    uint64            // the volume's next number
	Extents []objstore.Extent // all that a file has that was written or cut

	Listings   []ListingEdit  // in order
	Inodes     []objstore.Ino // all that the change may have altered
	OrphanAttr objstore.Attr  // of Result.Orphan
}

// ListingEdit sets the entry with a cookie in a directory, or removes it if Ino is 0. The cookie
// is 0 if it depends on one that the client does not know.
type ListingEdit struct {
	Dir objstore.Ino
	objstore.DirEntry
}

// KnownCookies is a Known that has the cookies of some entries.
type KnownCookies interface {
	// Cookie returns 0 if it is unknown.
	Cookie(dir objstore.Ino, name string) uint64
}

func listingEdits(delta Delta) (edits []ListingEdit) {
	for _, w := range delta {
		if w.Key[prefixLen-1] != kCookie {
			continue
		}
		var edit ListingEdit
		edit.Dir, _ = keyIno(w.Key)
		if w.Value == nil {
			edit.Cookie = binary.BigEndian.Uint64(w.Key[inoKeyLen:])
		} else if e, name, err := decodeCookieRecord(w.Key, w.Value); err == nil {
			edit.DirEntry = objstore.DirEntry{Name: string(name), Ino: e.ino, Type: e.typ, Cookie: e.cookie}
		}
		edits = append(edits, edit)
	}
	return edits
}

// Foresee works out what Apply will make of a change, from what a client knows of the volume and
// its next number: the same code does it, over records that have only what is asked for.
// An error is Apply's, or ErrUnknown.
func Foresee(k Known, next uint64, c objstore.Change, now int64) (f Foreseen, err error) {
	v := known{Known: k, next: next}
	switch c := c.(type) {
	case objstore.Create, objstore.Link, objstore.Remove, objstore.Rename:
	case objstore.SetXattr:
		if c.Name == objstore.HeldAttr {
			return f, ErrUnknown
		}
	case objstore.Write:
		v.extents = c.Ino
	case objstore.SetAttr:
		if c.Set&objstore.SetSize != 0 {
			v.extents = c.Ino
		}
	default:
		return f, ErrUnknown
	}
	t, res, err := apply(v, c, now, TrashPolicy{})
	if err != nil {
		return f, describe(c, err)
	}
	f.Result, f.Next, f.Listings = res, t.vol.next, listingEdits(t.delta)
	for _, in := range t.inodes {
		if f.Inodes = append(f.Inodes, in.Ino); in.Ino == res.Orphan {
			f.OrphanAttr = in.Attr
		}
	}
	for i, dir := range objstore.DirsOf(c) {
		if dir == 0 {
			continue
		}
		in, err := t.live(dir)
		if err != nil {
			return f, describe(c, err)
		}
		f.Dirs[i] = in.Attr
	}
	if v.extents != 0 {
		in, err := t.live(v.extents)
		if err == nil {
			f.Extents, err = in.extents()
		}
		if err != nil {
			return f, describe(c, err)
		}
	}
	return f, nil
}

// known makes records of what is known.
type known struct {
	Known
	next    uint64
	extents objstore.Ino // the file whose extents matter; of others the records have none
}

// Get implements View.
func (v known) Get(key []byte) ([]byte, error) {
	ino, _ := keyIno(key)
	switch key[prefixLen-1] {
	case kVolume:
		rec := volRecord{next: v.next}
		return rec.appendTo(nil), nil
	case kInode:
		return v.inode(ino)
	case kDirent:
		to, typ, ok := v.Entry(ino, string(key[inoKeyLen:]))
		switch {
		case !ok:
			return nil, ErrUnknown
		case to == 0:
			return nil, nil
		}
		e := dirent{ino: to, typ: typ}
		if k, ok := v.Known.(KnownCookies); ok {
			e.cookie = k.Cookie(ino, string(key[inoKeyLen:]))
		}
		return appendDirent(nil, e), nil
	case kXattr:
		if a, ok := v.Attr(ino); ok && !a.HasXattr {
			return nil, nil
		}
	case kFreed, kBody:
		return nil, nil // a new chunk is meant
	}
	return nil, ErrUnknown
}

func (v known) inode(ino objstore.Ino) ([]byte, error) {
	a, ok := v.Attr(ino)
	if !ok {
		return nil, ErrUnknown
	}
	in := inode{Attr: a, loaded: true}
	if ino == v.extents && a.Mode&objstore.ModeType == objstore.ModeRegular {
		if in.ext, ok = v.Extents(ino); !ok || a.Size > regionSize {
			return nil, ErrUnknown
		}
	}
	return in.appendTo(make([]byte, 0, in.maxLen())), nil
}

// Scan implements View.
func (known) Scan([]byte, []byte, func(key, value []byte) bool) error { return ErrUnknown }
