package s3

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"

	"pillarbox/objstore/s3/internal/swift"
)

// This file reads, writes and copies objects for Swift.

const (
	objectMetaPrefix   = "X-Object-Meta-"
	defaultContentType = "application/octet-stream"
)

func (s *swiftRequest) get() error { return s.sendCurrent(s.send) }

func (s *swiftRequest) send() error {
	q, err := s.open(s.r.Method, s.path, nil, nil)
	if err != nil {
		return err
	}
	v, _, err := q.readable()
	if err != nil {
		return err
	}
	if s.query.Has("multipart-manifest") && v.isLarge() {
		return s.sendManifest(v)
	}
	c, err := s.contents(v)
	if err != nil {
		return err
	}
	if err := s.readConditions(v, c.etag, "", false); err != nil {
		return err
	}
	size := c.size()
	off, n, partial := uint64(0), size, false
	if validator := s.r.Header.Get("If-Range"); validator == "" || strings.Trim(validator, `"`) == c.etag || validator == v.httpTime() && !v.isDynamic() {
		if off, n, partial, err = parseRange(s.r.Header.Get("Range"), size); err != nil {
			return err
		}
	}
	s.size = int64(size)
	s.objectHeaders(v, c.etag)
	status := http.StatusOK
	s.w.Header().Set("Content-Length", strconv.FormatUint(n, 10))
	if partial {
		status = http.StatusPartialContent
		s.w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", off, off+n-1, size))
	}
	if s.r.Method == http.MethodHead || n == 0 {
		s.w.WriteHeader(status)
		return nil
	}
	for _, p := range c.pieces {
		skip := min(off, p.n)
		p.off, p.n = p.off+skip, min(p.n-skip, n)
		if off, n = off-skip, n-p.n; p.n == 0 {
			continue
		}
		if err := s.sendPiece(p, status); err != nil {
			if s.w.status == 0 {
				clearObjectHeaders(s.w.Header())
			}
			return err
		}
	}
	return nil
}

// clearObjectHeaders removes the headers that would garble an error message.
func clearObjectHeaders(h http.Header) {
	for _, name := range append([]string{"Content-Length", "Content-Range", "Etag"}, kept...) {
		h.Del(name)
	}
}

func (s *swiftRequest) sendPiece(p piece, status int) error {
	f, err := s.g.ns.Open(s.ctx, p.attr.Ino)
	if err != nil {
		return err
	}
	defer f.Release()
	return readFile(s.ctx, f, p.off, p.n, func(b []byte) error {
		if s.w.status == 0 {
			s.w.WriteHeader(status)
		}
		s.patience()
		_, err := s.w.Write(b)
		return err
	})
}

func (s *swiftRequest) objectHeaders(v *version, etag string) {
	h := s.w.Header()
	h.Set("Content-Type", defaultContentType)
	for name, value := range v.Headers {
		h.Set(name, value)
	}
	for name, value := range v.User {
		h.Set(objectMetaPrefix+name, string(value))
	}
	switch {
	case v.isDynamic():
		h.Set(manifestHeader, v.Manifest)
	case v.isStatic():
		h.Set("X-Static-Large-Object", "True")
	}
	if v.isLarge() {
		etag = `"` + etag + `"`
	}
	h.Set("Etag", etag)
	h.Set("Last-Modified", v.httpTime())
	h.Set("X-Timestamp", swiftTimestamp(v.modified()))
	h.Set("Accept-Ranges", "bytes")
	if s.tempURL {
		s.tempURLHeaders()
	}
}

// uploadHeaders translates the request's metadata into S3 headers, on top of that of
// base, which may be nil. An empty value removes an item.
func (s *swiftRequest) uploadHeaders(base *object, key string) http.Header {
	h := http.Header{}
	if base != nil {
		for name, value := range base.Headers {
			h.Set(name, value)
		}
		for name, value := range base.User {
			h.Set(metaPrefix+name, string(value))
		}
	}
	oldType := h.Get("Content-Type")
	copyHeaders(h, s.r.Header, kept...)
	for name, values := range s.r.Header {
		if rest, ok := strings.CutPrefix(name, objectMetaPrefix); ok {
			h[metaPrefix+rest] = values
		}
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool { return h.Get(name) == "" })
	if h.Get("Content-Type") == "" || swift.IsTrue(s.r.Header.Get("X-Detect-Content-Type")) {
		h.Set("Content-Type", cmp.Or(oldType, mime.TypeByExtension(path.Ext(key)), defaultContentType))
	}
	copyHeaders(h, s.r.Header, "If-Match", "If-None-Match")
	return h
}

// wantedETag is the ETag that the client expects for its upload, or "".
func (s *swiftRequest) wantedETag() string {
	return strings.ToLower(strings.Trim(s.r.Header.Get("Etag"), `"`))
}

func (s *swiftRequest) put() error {
	from, dynamic, static := s.r.Header.Get("X-Copy-From"), s.r.Header.Get(manifestHeader) != "", s.query.Has("multipart-manifest")
	switch {
	case from != "" && static, dynamic && static:
		return failWith("InvalidRequest", "multipart-manifest=put cannot be combined with X-Copy-From or X-Object-Manifest.")
	case static:
		return s.putStatic()
	case from != "":
		source, err := parseObjectPath("X-Copy-From", from)
		if err != nil {
			return err
		}
		return s.copy(source, s.path)
	case dynamic:
		return s.putDynamic()
	}
	h := s.uploadHeaders(nil, s.key)
	if want := s.wantedETag(); want != "" {
		sum, err := hex.DecodeString(want)
		if err != nil || len(want) != len(emptyMD5) {
			return fail("BadDigest")
		}
		h.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum))
	}
	q, err := s.open(http.MethodPut, s.path, nil, h)
	if err != nil {
		return err
	}
	q.r.Body, q.r.ContentLength, q.r.TransferEncoding = s.r.Body, s.r.ContentLength, s.r.TransferEncoding
	if err := q.op.do(q); err != nil {
		return err
	}
	s.size = q.size
	return s.created(strings.Trim(q.w.Header().Get("Etag"), `"`))
}

func (s *swiftRequest) created(etag string) error {
	s.w.Header().Set("Etag", etag)
	s.w.Header().Set("Last-Modified", s.now.UTC().Format(http.TimeFormat))
	return s.done(http.StatusCreated)
}

func parseObjectPath(header, value string) (swift.Path, error) {
	p, err := swift.ParseEscapedPath(value)
	if err != nil || p.Object == "" {
		return p, failWith("PreconditionFailed", header+" must be CONTAINER/OBJECT, percent-encoded.")
	}
	return p, nil
}

// requireNoBody refuses data that would otherwise be lost.
func (s *swiftRequest) requireNoBody(what string) error {
	if s.r.ContentLength != 0 {
		if n, _ := s.r.Body.Read(make([]byte, 1)); n > 0 || s.r.ContentLength > 0 {
			return failWith("UnexpectedContent", what+" must have an empty body.")
		}
	}
	return nil
}

// copyTo serves the COPY method.
func (s *swiftRequest) copyTo() error {
	to, err := parseObjectPath("Destination", s.r.Header.Get("Destination"))
	if err != nil {
		return err
	}
	return s.copy(s.path, to)
}

// openCopy starts an S3 copy, and returns its source if the caller may read it and
// write the destination.
func (s *swiftRequest) openCopy(from, to swift.Path) (*request, *version, error) {
	q, err := s.open(http.MethodPut, to, nil, http.Header{"X-Amz-Copy-Source": {from.Escaped()}})
	if err != nil {
		return nil, nil, err
	}
	if err := q.mayWrite("s3:PutObject", q.key, nil); err != nil {
		return nil, nil, err
	}
	_, v, err := q.source()
	return q, v, err
}

func (s *swiftRequest) copy(from, to swift.Path) error {
	if err := s.requireNoBody("A copy request"); err != nil {
		return err
	}
	for _, name := range []string{"Range", manifestHeader} {
		if s.r.Header.Get(name) != "" {
			return unsupported("A copy with the header " + name)
		}
	}
	_, v, err := s.openCopy(from, to)
	if err != nil {
		return err
	}
	base := &v.object
	if swift.IsTrue(s.r.Header.Get("X-Fresh-Metadata")) {
		base = &object{Headers: map[string]string{"Content-Type": v.Headers["Content-Type"]}}
	}
	h := s.uploadHeaders(base, to.Object)
	h.Set("X-Amz-Copy-Source", from.Escaped())
	h.Set("X-Amz-Metadata-Directive", "REPLACE")
	for _, name := range []string{"If-Match", "If-Modified-Since", "If-Unmodified-Since"} { // these apply to the source
		if h.Del(name); s.r.Header.Get(name) != "" {
			h.Set("X-Amz-Copy-Source-"+name, s.r.Header.Get(name))
		}
	}
	q, o, err := s.openUpload(to, h)
	if err != nil {
		return err
	}
	c, err := s.contents(v)
	if err != nil {
		return err
	}
	if err := q.readConditions(v, c.etag, "X-Amz-Copy-Source-", true); err != nil {
		return err
	}
	if want := s.wantedETag(); want != "" && want != c.etag {
		return fail("BadDigest")
	}
	if o.Tags, o.ETag = v.Tags, v.etagOrEmpty(); v.followsSegments() {
		o.ETag = c.s3ETag()
	} else {
		o.Sum, o.Parts = v.Sum, v.Parts
	}
	if err := q.checkQuota(c.size()); err != nil {
		return err
	}
	if err := q.compose(o, c, nil); err != nil {
		return err
	}
	s.w.Header().Set("X-Copied-From", from.Escaped()[1:])
	s.w.Header().Set("X-Copied-From-Last-Modified", v.httpTime())
	return s.created(c.etag)
}

// openUpload starts an S3 upload, and returns the new object's record.
func (s *swiftRequest) openUpload(to swift.Path, h http.Header) (*request, *object, error) {
	q, err := s.open(http.MethodPut, to, nil, h)
	if err != nil {
		return nil, nil, err
	}
	if err := q.mayWrite("s3:PutObject", q.key, nil); err != nil {
		return nil, nil, err
	}
	o, err := q.newObject()
	return q, o, err
}

// post replaces an object's metadata. As in S3, it copies the object onto itself,
// so that a locked version never changes.
func (s *swiftRequest) post() error {
	if err := s.requireNoBody("A POST request"); err != nil {
		return err
	}
	_, v, err := s.openCopy(s.path, s.path)
	if err != nil {
		return err
	}
	if m := s.r.Header.Get(manifestHeader); m != "" && (m != v.Manifest || !v.isDynamic()) {
		return unsupported("Changing X-Object-Manifest with POST")
	}
	h := s.uploadHeaders(&object{Headers: map[string]string{"Content-Type": v.Headers["Content-Type"]}}, s.key)
	h.Set("X-Amz-Copy-Source", s.path.Escaped())
	h.Set("X-Amz-Metadata-Directive", "REPLACE")
	h.Set("If-Match", v.etagOrEmpty()) // do not undo a concurrent upload
	q, o, err := s.openUpload(s.path, h)
	if err != nil {
		return err
	}
	o.ETag, o.Sum, o.Parts, o.Manifest = v.etagOrEmpty(), v.Sum, v.Parts, v.Manifest
	o.Tags, o.Owner, o.Grants, o.Foreign = v.Tags, v.Owner, v.Grants, o.Foreign || v.Foreign
	manifest, err := s.storedManifest(v)
	if err == nil && q.b.versioned() {
		err = q.checkQuota(v.attr.Size)
	}
	if err == nil {
		err = q.compose(o, wholeFile(v), manifest)
	}
	if hasCode(err, "PreconditionFailed") {
		return failWith("Conflict", "The object was replaced during the request. Try again.")
	}
	if err != nil {
		return err
	}
	return s.done(http.StatusAccepted)
}
