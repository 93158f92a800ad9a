package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
)

func (q *request) putObject() error {
	if err := q.startWrite(q.tagExtras()); err != nil {
		return err
	}
	o, err := q.newObject()
	if err != nil {
		return err
	}
	body, err := q.openUpload()
	if err != nil {
		return err
	}
	cond, err := q.putConditions()
	if err != nil {
		return err
	}
	v, err := q.to.write(o, payload{Reader: body, size: body.size, verify: body.verify}, cond)
	if err != nil {
		return err
	}
	q.putHeaders(v)
	return q.done(http.StatusOK)
}

// putHeaders tells what was made.
func (q *request) putHeaders(v *version) {
	h := q.w.Header()
	h.Set("ETag", `"`+v.ETag+`"`)
	q.madeHeader(v)
	if v.Sum != nil {
		h.Set(sumHeader(v.Sum.Algorithm), v.Sum.Value)
		h.Set("X-Amz-Checksum-Type", v.Sum.kind())
	}
	if s := expiration(q.b.bucket, v); s != "" {
		h.Set("X-Amz-Expiration", s)
	}
	q.size = int64(v.attr.Size)
}

func (q *request) versionHeader(v *version) {
	if q.b.versioned() {
		q.w.Header().Set("X-Amz-Version-Id", v.id())
	}
}

// madeHeader tells the version of an object just made.
func (q *request) madeHeader(v *version) {
	q.encryptionHeader(v.attr.Ino)
	if q.b.rec.Versioning == "Enabled" {
		q.w.Header().Set("X-Amz-Version-Id", v.id())
	}
}

// pending is a file without a name that becomes an object.
type pending struct {
	ino  objstore.Ino
	f    File
	off  uint64
	dgst *digest
}

// begin makes the file of an object that key will name.
func (b *bucket) begin(ctx context.Context, key, algorithm string) (*pending, error) {
	for try := 0; ; try++ {
		p, err := b.locate(ctx, key)
		if err != nil {
			return nil, err
		}
		a, f, err := b.create(ctx, p.dir)
		if isGone(err) && try < maxTries {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("begin object %s/%s: %w", b.name, key, err)
		}
		return &pending{ino: a.Ino, f: f, dgst: newDigest(algorithm)}, nil
	}
}

func (p *pending) add(ctx context.Context, b []byte) error {
	p.dgst.Write(b)
	for len(b) > 0 {
		n, err := p.f.Write(ctx, b, p.off)
		if err != nil {
			return err
		}
		p.off += uint64(n)
		b = b[n:]
	}
	return nil
}

// fill takes a body to its end. size is -1 if it is unknown.
func (p *pending) fill(ctx context.Context, body io.Reader, size int64) error {
	if size > maxPut {
		return fail("EntityTooLarge")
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
		if p.off+uint64(n) > maxPut {
			return fail("EntityTooLarge")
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
func (p *pending) borrow(ctx context.Context, ns Namespace, src objstore.Ino, from, n uint64) (bool, error) {
	if n == 0 {
		return true, nil
	}
	err := ns.Share(ctx, objstore.Share{Ino: p.ino, Off: p.off, Src: src, SrcOff: from, Len: n})
	if errors.Is(err, objstore.CrossVolume) || errors.Is(err, objstore.Unsupported) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	p.off += n
	return true, nil
}

// copyRange adds n bytes of a file: shared, or copied. With sum set the digest
// hears of them either way.
func (w *writer) copyRange(p *pending, src objstore.Ino, from, n uint64, sum bool) error {
	begin := p.off
	shared, err := p.borrow(w.ctx, w.ns, src, from, n)
	switch {
	case err != nil:
		return err
	case shared && !sum:
		return nil
	case shared:
		return readFile(w.ctx, p.f, begin, n, func(b []byte) error {
			w.progress()
			_, err := p.dgst.Write(b)
			return err
		})
	}
	f, err := w.ns.Open(w.ctx, src)
	if err != nil {
		return err
	}
	defer f.Release()
	return readFile(w.ctx, f, from, n, func(b []byte) error { w.progress(); return p.add(w.ctx, b) })
}

// write makes an object of a body.
func (w *writer) write(o *object, body payload, cond conditions) (*version, error) {
	key := w.key
	if _, dir, ok := nicePath(key); ok && dir && body.size == 0 && !w.versioned() {
		return w.writeDir(o, body, cond)
	}
	p, err := w.begin(w.ctx, key, "")
	if err != nil {
		return nil, err
	}
	defer p.f.Release()
	if body.size > 0 && body.size <= maxPut { // refused before it is sent, if the client says how much it is
		if err := w.checkQuota(uint64(body.size)); err != nil {
			return nil, err
		}
	}
	if err := p.fill(w.ctx, body, body.size); err != nil {
		return nil, err
	}
	o.ETag = p.dgst.etag()
	if err := body.verify(o); err != nil {
		return nil, err
	}
	if body.size < 0 {
		if err := w.checkQuota(p.off); err != nil {
			return nil, err
		}
	}
	return w.commit(o, p, cond)
}

// writeDir puts an empty object whose key is a directory's.
func (w *writer) writeDir(o *object, body payload, cond conditions) (*version, error) {
	key := w.key
	if _, err := io.Copy(io.Discard, body); err != nil {
		return nil, readFailure(err)
	}
	o.ETag, o.Mtime = emptyMD5, moment()
	if err := body.verify(o); err != nil {
		return nil, err
	}
	cur, err := w.current(w.ctx, key)
	if err == nil {
		err = cond.check(w.bucket, w.ctx, cur)
	}
	if err != nil {
		return nil, err
	}
	parts, _, _ := nicePath(key)
	for try := 0; ; try++ {
		// A file that already holds the key is replaced. A directory would only hide it.
		dir, ok, err := objstore.Ino(0), false, error(nil)
		if cur == nil || cur.attr.IsDir() {
			dir, ok, err = makePath(w.ctx, w.ns, w.dir, parts, true)
		}
		if err == nil && !ok {
			p, err := w.begin(w.ctx, key, "")
			if err != nil {
				return nil, err
			}
			defer p.f.Release()
			return w.commit(o, p, cond)
		}
		if err == nil {
			err = writeRecord(w.ctx, w.ns, dir, objectAttr, o)
		}
		if err == nil {
			err = w.ns.RemoveXattr(w.ctx, objstore.RemoveXattr{Ino: dir, Name: implicitAttr})
			if errors.Is(err, objstore.NoAttr) {
				err = nil
			}
		}
		if err == nil {
			err = w.ns.Sync(w.ctx, dir)
		}
		if isGone(err) && try < maxTries {
			continue
		}
		return &version{key: key, object: *o, latest: true}, err
	}
}

// commit names a file that is complete. See the package comment.
func (w *writer) commit(o *object, p *pending, cond conditions) (*version, error) {
	key := w.key
	b, ctx := w.bucket, w.ctx
	if err := b.refreshVersioning(ctx); err != nil {
		return nil, err
	}
	a, err := b.ns.GetAttr(ctx, p.ino)
	if err != nil {
		return nil, err
	}
	o.Size, o.Mtime = a.Size, a.Mtime
	o.fit()
	var v *version
	err = b.withKey(ctx, key, func(ctx context.Context) error {
		err := b.retry(key, func() (err error) {
			v, err = b.install(ctx, key, o, p.ino, cond)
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
func (b *bucket) install(ctx context.Context, key string, o *object, ino objstore.Ino, cond conditions) (*version, error) {
	if !b.versioned() {
		// Without a lock, nothing slow may come between locate and Link.
		if err := writeRecord(ctx, b.ns, ino, objectAttr, o); err != nil {
			return nil, err
		}
	}
	at, err := b.locate(ctx, key)
	if err != nil {
		return nil, err
	}
	var cur *version
	if at.exists() {
		if cur, err = b.load(ctx, key, at); err != nil {
			return nil, err
		}
	}
	if err := cond.check(b, ctx, cur); err != nil {
		return nil, err
	}
	if b.versioned() {
		newest, err := b.newestLocked(ctx, key, cur)
		if err != nil {
			return nil, err
		}
		o.Version = b.nextVersion(newest)
		if err := writeRecord(ctx, b.ns, ino, objectAttr, o); err != nil {
			return nil, err
		}
		if err := b.retire(ctx, cur); err != nil {
			return nil, err
		}
	}
	if at.attr, err = b.ns.Link(ctx, objstore.Link{Ino: ino, Parent: at.dir, Name: at.name, Over: at.attr.Ino}); err != nil {
		return nil, fmt.Errorf("name object %s/%s: %w", b.name, key, err)
	}
	return &version{key: key, place: at, object: *o, latest: true}, nil
}

// saveObject keeps what was changed about a version.
func (b *bucket) saveObject(ctx context.Context, v *version) error {
	o := v.object
	if isFile(&v.attr) {
		o.Size, o.Mtime = v.attr.Size, v.attr.Mtime
	}
	if v.Version == "" || strings.HasSuffix(v.Version, nullName) && !b.versioned() {
		o.Version = ""
	}
	o.fit()
	return commitRecord(ctx, b.ns, v.attr.Ino, objectAttr, &o)
}
