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
	return p, !inMailbox && !(b.hasDomainName() && steersDelivery(key))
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
	v, err := w.putFile(path, *o, data)
	if !objstore.NeedsSteps(err) {
		return v, err
	}
	verified := Payload{Reader: bytes.NewReader(data), Size: int64(n), Verify: func(*Object) error { return nil }}
	return w.writeInSteps(o, verified, cond)
}

func (w *Writer) putFile(path objstore.FilePath, o Object, data []byte) (*Version, error) {
	o.Size, o.Mtime, o.Uploaded = uint64(len(data)), moment(), 0
	if mtime, given := o.fileTime(); given {
		o.Mtime, o.Uploaded = mtime, o.Mtime
	}
	record, err := json.Marshal(&o)
	if err != nil || len(record) > maxRecord {
		return nil, objstore.Unsupported // WriteRecord explains
	}
	r, err := w.NS.PutFile(w.Ctx, objstore.PutFile{Path: path, Mode: 0o600, Mtime: o.Mtime, Record: record}, data)
	if err != nil {
		return nil, fmt.Errorf("store object %s/%s: %w", w.Name, w.Key, err)
	}
	return &Version{Key: w.Key, place: place{r.Dir, path.Name(), r.Attr}, Object: o, Latest: true}, nil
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
