package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
)

// Pending is a file without a name that becomes an object.
type Pending struct {
	Ino    objstore.Ino
	File   File
	Off    uint64
	Digest *digest
}

// Begin makes the file of an object that key will name.
func (b *Bucket) Begin(ctx context.Context, key, algorithm string) (*Pending, error) {
	for try := 0; ; try++ {
		p, err := b.Locate(ctx, key)
		if err != nil {
			return nil, err
		}
		a, f, err := b.Create(ctx, p.Dir)
		if IsGone(err) && try < MaxTries {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("begin object %s/%s: %w", b.Name, key, err)
		}
		return &Pending{Ino: a.Ino, File: f, Digest: NewDigest(algorithm)}, nil
	}
}

func (p *Pending) add(ctx context.Context, b []byte) error {
	_, _ = p.Digest.Write(b) // a hash does not fail
	for len(b) > 0 {
		n, err := p.File.Write(ctx, b, p.Off)
		if err != nil {
			return err
		}
		p.Off += uint64(n)
		b = b[n:]
	}
	return nil
}

// Fill takes a body to its end. size is -1 if it is unknown.
func (p *Pending) Fill(ctx context.Context, body io.Reader, size int64) error {
	if size > MaxPut {
		return Fail("EntityTooLarge")
	} else if size < 0 {
		size = copyBuffer
	}
	buf, release, err := budget.Buffer(ctx, int(min(size+4096, copyBuffer)))
	if err != nil {
		return err
	}
	defer release()
	for {
		n, err := io.ReadFull(body, buf)
		if p.Off+uint64(n) > MaxPut {
			return Fail("EntityTooLarge")
		}
		if werr := p.add(ctx, buf[:n]); werr != nil {
			return werr
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) && n > 0 {
			return nil // whether it was all, finish tells
		}
		if err != nil {
			return err
		}
	}
}

// borrow adds n bytes of a file by sharing them, and says whether that was
// possible: volumes share nothing. The digest does not hear of them.
func (p *Pending) borrow(ctx context.Context, ns Namespace, src objstore.Ino, from, n uint64) (bool, error) {
	if n == 0 {
		return true, nil
	}
	err := ns.Share(ctx, objstore.Share{Ino: p.Ino, Off: p.Off, Src: src, SrcOff: from, Len: n})
	if errors.Is(err, objstore.CrossVolume) || errors.Is(err, objstore.Unsupported) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	p.Off += n
	return true, nil
}

// CopyRange adds n bytes of a file: shared, or copied. With sum set the digest
// hears of them either way.
func (w *Writer) CopyRange(p *Pending, src objstore.Ino, from, n uint64, sum bool) error {
	begin := p.Off
	shared, err := p.borrow(w.Ctx, w.NS, src, from, n)
	switch {
	case err != nil:
		return err
	case shared && !sum:
		return nil
	case shared:
		return readFile(w.Ctx, p.File, begin, n, func(b []byte) error {
			w.Progress()
			_, err := p.Digest.Write(b)
			return err
		})
	}
	f, err := w.NS.Open(w.Ctx, src)
	if err != nil {
		return err
	}
	defer f.Release()
	return readFile(w.Ctx, f, from, n, func(b []byte) error { w.Progress(); return p.add(w.Ctx, b) })
}

// Write makes an object of a body.
func (w *Writer) Write(o *Object, body Payload, cond Conditions) (*Version, error) {
	path, ordinary := w.assumedUpload(w.Key, cond)
	assumed := ordinary && body.Size >= 0 && body.Size <= maxAssumed
	if !assumed {
		if err := w.checkKey(); err != nil {
			return nil, err
		}
	}
	if body.Size > 0 && body.Size <= MaxPut { // refused before it is sent, if the client says how much it is
		if err := w.CheckQuota(uint64(body.Size)); err != nil {
			return nil, err
		}
	}
	if assumed && body.Size <= objstore.ResidentMax {
		return w.writeSmall(path, o, body, cond)
	}
	if assumed {
		return w.writeMedium(path, o, body, cond)
	}
	if _, dir, ok := nicePath(w.Key); ok && dir && body.Size == 0 && !w.Versioned() {
		return w.writeDir(o, body, cond)
	}
	return w.writeInSteps(o, body, cond)
}

// writeInSteps fills a file without a name, and commits it. A known size has been charged to the quota.
func (w *Writer) writeInSteps(o *Object, body Payload, cond Conditions) (*Version, error) {
	p, err := w.Begin("")
	if err != nil {
		return nil, err
	}
	defer p.File.Release()
	if err := w.receive(p, o, body); err != nil {
		return nil, err
	}
	if body.Size < 0 {
		if err := w.CheckQuota(p.Off); err != nil {
			return nil, err
		}
	}
	return w.Commit(o, p, cond)
}

// receive fills a file with a body, and verifies that.
func (w *Writer) receive(p *Pending, o *Object, body Payload) error {
	if err := p.Fill(w.Ctx, body, body.Size); err != nil {
		return err
	}
	o.ETag = p.Digest.ETag()
	return body.Verify(o)
}

// writeDir puts an empty object whose key is a directory's.
func (w *Writer) writeDir(o *Object, body Payload, cond Conditions) (*Version, error) {
	key := w.Key
	if _, err := io.Copy(io.Discard, body); err != nil {
		return nil, ReadFailure(err)
	}
	o.ETag, o.Mtime = EmptyMD5, moment()
	if err := body.Verify(o); err != nil {
		return nil, err
	}
	cur, err := w.Current(w.Ctx, key)
	if err == nil {
		err = cond.check(w.Bucket, w.Ctx, cur)
	}
	if err != nil {
		return nil, err
	}
	parts, _, _ := nicePath(key)
	for try := 0; ; try++ {
		// A file that already holds the key is replaced. A directory would only hide it.
		dir, ok, err := objstore.Ino(0), false, error(nil)
		if cur == nil || cur.Attr.IsDir() {
			dir, ok, err = MakePath(w.Ctx, w.NS, w.Dir, parts, true)
		}
		if err == nil && !ok {
			p, err := w.Begin("")
			if err != nil {
				return nil, err
			}
			defer p.File.Release()
			return w.Commit(o, p, cond)
		}
		if err == nil {
			err = WriteRecord(w.Ctx, w.NS, dir, ObjectAttr, o)
		}
		if err == nil {
			err = w.NS.RemoveXattr(w.Ctx, objstore.RemoveXattr{Ino: dir, Name: implicitAttr})
			if errors.Is(err, objstore.NoAttr) {
				err = nil
			}
		}
		if err == nil {
			err = w.NS.Sync(w.Ctx, dir)
		}
		if IsGone(err) && try < MaxTries {
			continue
		}
		return &Version{Key: key, Object: *o, Latest: true}, err
	}
}

// Commit names a file that is complete. See the package comment.
func (w *Writer) Commit(o *Object, p *Pending, cond Conditions) (*Version, error) {
	key := w.Key
	b, ctx := w.Bucket, w.Ctx
	if err := b.RefreshVersioning(ctx); err != nil {
		return nil, err
	}
	a, err := b.NS.GetAttr(ctx, p.Ino)
	if err != nil {
		return nil, err
	}
	o.Size, o.Mtime, o.Uploaded = a.Size, a.Mtime, 0
	if mtime, given := o.fileTime(); given {
		if err := b.NS.SetMtime(ctx, p.Ino, mtime); err != nil {
			return nil, err
		}
		o.Mtime, o.Uploaded = mtime, a.Mtime
	}
	o.fit()
	var v *Version
	err = b.WithKey(ctx, key, func(ctx context.Context) error {
		err := b.retry(key, func() (err error) {
			v, err = b.install(ctx, key, o, p.Ino, cond)
			return err
		})
		if err != nil {
			return err
		}
		return b.dropReplacedNull(ctx, key)
	})
	return v, err
}

// install makes one attempt to give a file the key's name. The caller holds the key's lock.
func (b *Bucket) install(ctx context.Context, key string, o *Object, ino objstore.Ino, cond Conditions) (*Version, error) {
	if !b.Versioned() {
		// Without a lock, nothing slow may come between locate and Link.
		if err := WriteRecord(ctx, b.NS, ino, ObjectAttr, o); err != nil {
			return nil, err
		}
	}
	at, err := b.Locate(ctx, key)
	if err != nil {
		return nil, err
	}
	var cur *Version
	if at.exists() {
		if cur, err = b.load(ctx, key, at); err != nil {
			return nil, err
		}
	}
	if err := cond.check(b, ctx, cur); err != nil {
		return nil, err
	}
	if b.Versioned() {
		newest, err := b.newestLocked(ctx, key, cur)
		if err != nil {
			return nil, err
		}
		o.Version = b.NextVersion(newest)
		if err := WriteRecord(ctx, b.NS, ino, ObjectAttr, o); err != nil {
			return nil, err
		}
		if err := b.retire(ctx, cur); err != nil {
			return nil, err
		}
	}
	if at.Attr, err = b.NS.Link(ctx, objstore.Link{Ino: ino, Parent: at.Dir, Name: at.name, Over: at.Attr.Ino}); err != nil {
		return nil, fmt.Errorf("name object %s/%s: %w", b.Name, key, err)
	}
	return &Version{Key: key, place: at, Object: *o, Latest: true}, nil
}

// ChangeObject durably applies a change to a version's record. The change gets the record as it is now.
func (b *Bucket) ChangeObject(ctx context.Context, v *Version, change func(*Version) error) error {
	if err := b.rewriteObject(ctx, v, change); err != nil {
		return err
	}
	return b.NS.Sync(ctx, v.Attr.Ino) // see commitRecord
}

// rewriteObject reads the record again under its lock, so that it undoes no ACL, hold or other change since v was loaded.
func (b *Bucket) rewriteObject(ctx context.Context, v *Version, change func(*Version) error) error {
	return b.withRecordOf(ctx, v.Attr.Ino, func(ctx context.Context) error {
		now := &Version{Key: v.Key, place: v.place, Latest: v.Latest}
		if _, err := ReadRecord(ctx, b.NS, v.Attr.Ino, ObjectAttr, &now.Object); err != nil {
			return err
		}
		b.reconcile(now)
		if err := change(now); err != nil {
			return err
		}
		if isFile(&v.Attr) {
			now.Size, now.Mtime = v.Attr.Size, v.Attr.Mtime
		}
		if now.Version = v.Version; strings.HasSuffix(v.Version, nullName) && !b.Versioned() {
			now.Version = ""
		}
		now.fit()
		return WriteRecord(ctx, b.NS, v.Attr.Ino, ObjectAttr, &now.Object)
	})
}
