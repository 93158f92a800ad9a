package cachefs

import (
	"context"
	"errors"
	"sync"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// Before a program changes mail in place, the FS sends objstore.Preserve, so that the trash keeps the earlier text.
// The leader could not choose that moment, because a commit also rewrites old bytes when it merges extents.
//
// Mail servers must not pay for this. They write messages through the handle that has created them. Dovecot appends
// to an mdbox file, and then rewrites or truncates only the bytes that it has just appended.
//
// The tables of file kinds forget inodes, also at a reload. That costs a request, but loses no protection: the leader
// knows the delivered messages, and a dbox file begins with a signature. The exception is a Maildir message
// that was created in place, or stored before release 0.8, and has not been renamed since.

// edit is a way to change a file's contents.
type edit uint8

const (
	appending edit = iota
	overwriting
	truncating
)

// editor is the part of a Handle that decides whether a change needs a Preserve.
type editor struct {
	mu       sync.Mutex // a leaf
	exempt   bool       // no change needs one any more
	kept     uint64     // the file's size at its last Preserve
	from, to uint64     // the bytes that the handle has appended last
}

func (e *editor) isExempt() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.exempt
}

// write takes a change of the bytes [off, end) in a file of some size.
func (e *editor) write(off, end, size uint64) (_ edit, preserve bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if off >= size {
		return appending, size > 0 && e.to == 0 && e.kept == 0
	}
	off, end = max(off, e.kept), min(end, size)
	isOwn := e.from <= off && end <= e.to
	return overwriting, off < end && !isOwn
}

// truncate takes a change of the size.
func (e *editor) truncate(to, size uint64) (_ edit, preserve bool) {
	if to >= size {
		how, preserve := e.write(size, to, size)
		return how, preserve && to > size
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	isOwn := e.from <= to && size <= e.to
	return truncating, !isOwn
}

// resized records that the handle changes the file's size.
func (e *editor) resized(size, to uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.to != size { // somebody else has appended since
		e.from = size
	}
	e.from, e.to, e.kept = min(e.from, to), to, min(e.kept, to)
}

// preserve sends a Preserve, if the file may be mail.
func (e *editor) preserve(ctx context.Context, f *file, how edit, size uint64) error {
	exempt, err := f.preserve(ctx, how)
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.exempt = e.exempt || exempt; how != appending {
		e.kept = size
	}
	return nil
}

// beforeWrite precedes a change of n bytes at an offset, or at the end.
func (h *Handle) beforeWrite(ctx context.Context, off, n uint64, atEnd bool) error {
	f, e := h.f, &h.editor
	if e.isExempt() || f.fs.isNeverMail(f.ino) {
		return nil
	}
	if err := f.refresh(ctx); err != nil {
		return err
	}
	f.mu.Lock()
	size := f.size
	f.mu.Unlock()
	if atEnd {
		off = size
	}
	if how, needed := e.write(off, off+n, size); needed {
		if err := e.preserve(ctx, f, how, size); err != nil {
			return err
		}
	}
	if off+n > size {
		e.resized(size, off+n)
	}
	return nil
}

func (h *Handle) beforeAllocate(ctx context.Context, off, n uint64, mode AllocMode) error {
	if mode == KeepSize || h.editor.isExempt() {
		return nil
	}
	a, err := h.f.fs.GetAttr(ctx, h.f.ino)
	end := off + n
	switch mode {
	case Reserve:
		off = max(off, a.Size)
	case PunchHole, ZeroKeep:
		end = min(end, a.Size)
	}
	if err != nil || off >= end {
		return err
	}
	return h.beforeWrite(ctx, off, end-off, false)
}

// beforeResize precedes a change of the size.
func (e *editor) beforeResize(ctx context.Context, f *file, to uint64) error {
	if e.isExempt() || f.fs.isNeverMail(f.ino) {
		return nil
	}
	a, err := f.fs.GetAttr(ctx, f.ino)
	if err != nil || !a.IsRegular() {
		return err
	}
	if how, needed := e.truncate(to, a.Size); needed {
		if err := e.preserve(ctx, f, how, a.Size); err != nil {
			return err
		}
	}
	e.resized(a.Size, to)
	return nil
}

func (fs *FS) isNeverMail(ino objstore.Ino) bool {
	kind := fs.mutable.kind(ino)
	return kind != plainFile && kind != mdboxData || ino.Volume() == objstore.RootVolume
}

// preserve reports whether the file's later changes through the same handle need no Preserve. Those of an mdbox file do,
// because it gains messages. An append counts only for a message that the leader knows to be complete.
func (f *file) preserve(ctx context.Context, how edit) (exempt bool, _ error) {
	fs, known := f.fs, f.fs.mail.kind(f.ino)
	isDbox, certain := fs.mutable.kind(f.ino) == mdboxData, true
	switch {
	case known == notMail:
		return true, nil
	case how == appending && (isDbox || known == appendable):
		return false, nil
	case how != appending && !isDbox && known != message:
		isDbox, certain = fs.hasDboxSignature(ctx, f.ino)
	}
	isMail := isDbox || known == message
	c := objstore.Preserve{Ino: f.ino, IsMail: isMail && how != appending, Renew: isDbox && how == truncating}
	if c.IsMail && f.isDirty() {
		if err := f.flush(ctx, objstore.Ordered); err != nil {
			return false, err
		}
	}
	certain = certain && !f.isDirty()
	r, err := fs.apply(ctx, c, fs.promise())
	switch {
	case errors.Is(err, objstore.Unsupported): // the leader awaits its upgrade
		return how != appending, nil
	case err != nil:
		return false, err
	case r.Attr.Ino != 0:
		rare.Hit(rare.MailPreserved)
		return !isDbox, nil
	case how == appending && known == message:
		return false, fs.markAppended(ctx, f.ino)
	case isDbox || known == message || !certain:
		return how != appending && !isDbox, nil
	case how == appending:
		fs.mail.set(f.ino, appendable)
		return false, nil
	}
	fs.mail.set(f.ino, notMail)
	return true, nil
}

// markAppended takes a message that was written under its final name, so nobody knows whether it was complete.
// It records a change without an earlier text, which makes a rollback name the file.
func (fs *FS) markAppended(ctx context.Context, ino objstore.Ino) error {
	lost := objstore.Overwrite{Copy: objstore.TrashID{Deleted: time.Now().UnixNano()}}
	err := fs.SetXattr(ctx, objstore.SetXattr{Ino: ino, Name: objstore.OverwriteAttr, Value: lost.Encode(), CreateOnly: true})
	if errors.Is(err, objstore.Exist) {
		return nil
	}
	return err
}

// hasDboxSignature reads the committed start of a file. Certain is false if that fails.
func (fs *FS) hasDboxSignature(ctx context.Context, ino objstore.Ino) (has, certain bool) {
	start := make([]byte, len(maildir.DboxSignature))
	extents, err := fs.store.Extents(ctx, ino, 0, uint64(len(start)))
	if err != nil || len(extents) == 0 {
		return false, err == nil
	}
	switch e := extents[0]; {
	case e.Off > 0 || int(e.Len) < len(start):
	case e.Kind == objstore.Inline:
		copy(start, e.Data)
	default:
		err = fs.store.ReadChunk(ctx, e.Chunk, e.ChunkOff, start)
	}
	return string(start) == maildir.DboxSignature, err == nil
}

// beforeRename sets objstore.FirstNameAttr, so that a rollback notices a message under the UID of another.
func (fs *FS) beforeRename(ctx context.Context, c objstore.Rename) error {
	if !maildir.IsMessage(maildir.DboxMails, c.OldName) || c.OldParent.Volume() == objstore.RootVolume {
		return nil
	}
	a, err := fs.Lookup(ctx, c.OldParent, c.OldName)
	if err != nil || !a.IsRegular() {
		return err
	}
	mark := objstore.SetXattr{Ino: a.Ino, Name: objstore.FirstNameAttr, Value: []byte(objstore.FirstName(c.OldParent, c.OldName)), CreateOnly: true}
	if err := fs.SetXattr(ctx, mark); !errors.Is(err, objstore.Exist) {
		return err
	}
	return nil
}

// noteDir records a directory whose files are messages.
func (fs *FS) noteDir(name string, ino objstore.Ino) {
	if name == maildir.DboxMails {
		fs.mail.set(ino, sdboxDir)
	} else if maildir.IsMessagePart(name) {
		fs.mail.set(ino, maildirPart)
	}
}

// noteFile records what the name of a regular file reveals.
func (fs *FS) noteFile(dir objstore.Ino, name string, ino objstore.Ino) {
	fs.mutable.note(name, ino)
	kind := fs.mail.kind(dir)
	inMaildir := kind == maildirPart && maildir.IsMessage("cur", name)
	inSdbox := kind == sdboxDir && maildir.IsMessage(maildir.DboxMails, name)
	if inMaildir || inSdbox {
		fs.mail.set(ino, message)
	}
}

// noteNewName is noteFile after a link or a rename, which can turn any file into mail.
func (fs *FS) noteNewName(dir objstore.Ino, name string, ino objstore.Ino) {
	if kind := fs.mail.kind(ino); kind == notMail || kind == appendable {
		fs.mail.set(ino, plainFile)
	}
	fs.noteFile(dir, name, ino)
}
