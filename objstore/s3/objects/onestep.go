package objects

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
)

// This file stores and removes ordinary objects with one request to the leader. The request lists
// the facts under which the steps of put.go and delete.go would do the same. If one of them does
// not hold, nothing has changed, and those steps decide. So only they ever refuse access to mail.

// assumedPath returns a key's path for one request, or false if its object cannot be an ordinary one.
func (b *Bucket) assumedPath(key string) (objstore.FilePath, bool) {
	names, isDir, ok := nicePath(key)
	p := objstore.FilePath{Top: b.Dir, Names: names, Bucket: objstore.DigestOfBucket(b.stored), Existing: objstore.OwnUpload}
	if b.showMail {
		p.Existing = objstore.AnyFile
	}
	isFile := ok && !isDir && len(names) <= objstore.MaxPathNames
	takesUploads := b.showMail || b.Rec.Owner != "" && !b.domain
	return p, isFile && takesUploads && b.Own && !b.Versioned()
}

// assumedUpload adds the facts that Locate and checkUpload would read.
func (b *Bucket) assumedUpload(key string, cond Conditions) (objstore.FilePath, bool) {
	p, ok := b.assumedPath(key)
	if cond.NoneMatch == "*" {
		p.Existing, cond.NoneMatch = objstore.NoFile, ""
	}
	if !ok || !cond.isEmpty() {
		return p, false
	}
	p.Absent = slices.Concat([]string{SysDir, oddDir}, oddPath(key))
	if b.showMail {
		return p, true
	}
	for _, layout := range mailboxLayouts {
		for _, name := range layout.beside {
			p.Without = append(p.Without, []string{layout.dir, name})
		}
	}
	if b.hasDomainName() {
		for _, name := range maildir.UsualRootNames {
			p.Without = append(p.Without, []string{name})
		}
	}
	inMailbox := slices.ContainsFunc(p.Names, func(name string) bool { return slices.Contains(mailboxNames, name) })
	mayBeObeyed := b.hasDomainName() && steersDelivery(key)
	return p, !inMailbox && !mayBeObeyed
}

// writeSmall is Write for a body whose announced size fits into one request.
func (w *Writer) writeSmall(path objstore.FilePath, o *Object, body Payload, cond Conditions) (*Version, error) {
	buf, release, err := budget.Buffer(w.Ctx, int(body.Size)+1)
	if err != nil {
		return nil, err
	}
	defer release()
	n, err := io.ReadFull(body, buf)
	if err == nil { // the body exceeds its announced size
		body.Reader = io.MultiReader(bytes.NewReader(buf), body.Reader)
		return w.writeInSteps(o, body, cond)
	}
	if !errors.Is(err, io.EOF) && (!errors.Is(err, io.ErrUnexpectedEOF) || n == 0) {
		return nil, err
	}
	data, sum := buf[:n], NewDigest("")
	_, _ = sum.Write(data) // a hash does not fail
	o.ETag = sum.ETag()
	if err := body.Verify(o); err != nil {
		return nil, err
	}
	v, err := w.putFile(objstore.PutFile{Path: path}, *o, data)
	if !objstore.NeedsSteps(err) {
		return v, err
	}
	verified := Payload{Reader: bytes.NewReader(data), Size: int64(n), Verify: func(*Object) error { return nil }}
	return w.writeInSteps(o, verified, cond)
}

// maxAssumed is the largest body that the gateway receives before it knows whether the key belongs to a mailbox.
const maxAssumed = objstore.ChunkSize

// writeMedium is Write for a body that needs a file first. One request then gives it its record and its name.
func (w *Writer) writeMedium(path objstore.FilePath, o *Object, body Payload, cond Conditions) (*Version, error) {
	dir := place{Attr: objstore.Attr{Ino: w.Dir, Mode: objstore.ModeDir}}
	if dirs := path.Names[:len(path.Names)-1]; len(dirs) > 0 {
		var err error
		if dir, _, err = walk(w.Ctx, w.NS, w.Dir, dirs); err != nil {
			return nil, err
		}
	}
	if !dir.Attr.IsDir() {
		return w.writeInSteps(o, body, cond)
	}
	a, f, err := w.Create(w.Ctx, dir.Attr.Ino)
	if IsGone(err) {
		return w.writeInSteps(o, body, cond)
	}
	if err != nil {
		return nil, fmt.Errorf("begin object %s/%s: %w", w.Name, w.Key, err)
	}
	defer f.Release()
	p := &Pending{Ino: a.Ino, File: f, Digest: NewDigest("")}
	if err := w.receive(p, o, body); err != nil {
		return nil, err
	}
	v, err := w.putFile(objstore.PutFile{Path: path, Ino: p.Ino, Filled: p.Off}, *o, nil)
	if !objstore.NeedsSteps(err) {
		return v, err
	}
	if err := w.checkKey(); err != nil {
		return nil, err
	}
	return w.Commit(o, p, cond)
}

// putFile completes and sends a change that has its path, and either a filled file or data.
func (w *Writer) putFile(c objstore.PutFile, o Object, data []byte) (*Version, error) {
	o.Size, o.Mtime, o.Uploaded = c.Filled+uint64(len(data)), moment(), 0
	if mtime, given := o.fileTime(); given {
		o.Mtime, o.Uploaded = mtime, o.Mtime
	}
	record, err := json.Marshal(&o)
	if err != nil || len(record) > maxRecord {
		return nil, objstore.Unsupported // WriteRecord explains
	}
	c.Mode, c.Mtime, c.Record = 0o600, o.Mtime, record
	r, err := w.NS.PutFile(w.Ctx, c, data)
	if err != nil {
		return nil, fmt.Errorf("store object %s/%s: %w", w.Name, w.Key, err)
	}
	return &Version{Key: w.Key, place: place{r.Dir, c.Path.Name(), r.Attr}, Object: o, Latest: true}, nil
}

// RemoveOrdinary durably removes an ordinary object. If it returns false, nothing has changed, and Remove must decide.
func (h *Handle) RemoveOrdinary(key string) (removed bool, _ error) {
	path, ok := h.assumedPath(key)
	if !ok || h.MayWrite("s3:DeleteObject", key, nil) != nil {
		return false, nil
	}
	r, err := h.NS.RemoveFile(h.Ctx, objstore.RemoveFile{Path: path})
	if objstore.NeedsSteps(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("remove object %s/%s: %w", h.Name, key, err)
	}
	if dirs := path.Names[:len(path.Names)-1]; len(dirs) > 0 && !r.Occupied {
		h.Prune(h.Ctx, dirs)
		return true, h.NS.Sync(h.Ctx, h.Dir)
	}
	return true, nil
}

// RemoveDurably is Remove for a single key, and includes the sync.
func (h *Handle) RemoveDurably(key, id string, cond Conditions) (Deleted, error) {
	if id == "" && cond.isEmpty() {
		if removed, err := h.RemoveOrdinary(key); removed || err != nil {
			return Deleted{}, err
		}
	}
	d, err := h.Remove(key, id, cond)
	if err != nil {
		return d, err
	}
	return d, h.NS.Sync(h.Ctx, objstore.VolumeRoot(d.Volume))
}
