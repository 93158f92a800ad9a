package s3

import (
	"crypto/md5"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/swift"
)

// This file handles Swift's large objects. Uploading a manifest joins the segments
// into one file, which is what S3 and the mount show. Its ETag has the form of a
// multipart object's, HASH-COUNT. A change through the mount replaces that ETag, and
// the object becomes an ordinary one.

const (
	manifestHeader = "X-Object-Manifest"
	manifestAttr   = "trusted.pillarbox.swift.manifest" // see swift.PackSegments
)

// isLarge reports whether the ETag is not the MD5 of the contents. Swift clients accept
// that only from a large object, so S3's multipart objects count too.
func (v *version) isLarge() bool   { return strings.Contains(v.ETag, "-") }
func (v *version) isStatic() bool  { return v.isLarge() && v.Manifest == "" }
func (v *version) isDynamic() bool { return v.isLarge() && v.Manifest != "" }

// followsSegments is false under object lock, which changing a segment must not bypass.
func (v *version) followsSegments() bool { return v.isDynamic() && v.Mode == "" && !v.Hold }

func swiftETag(s3ETag string) string {
	hash, _, _ := strings.Cut(s3ETag, "-")
	return hash
}

// piece is a range of an object that the caller may read.
type piece struct {
	*version
	off, n uint64
}

// content is the data of an object.
type content struct {
	pieces []piece
	etag   string // in Swift
}

func (c content) size() (n uint64) {
	for _, p := range c.pieces {
		n += p.n
	}
	return n
}

// s3ETag is the ETag of a file that joins the pieces.
func (c content) s3ETag() string { return c.etag + "-" + strconv.Itoa(max(1, len(c.pieces))) }

func wholeFile(v *version) content {
	return content{[]piece{{v, 0, v.attr.Size}}, swiftETag(v.etagOrEmpty())}
}

// contents returns what Swift serves for an object.
func (s *swiftRequest) contents(v *version) (content, error) {
	if v.followsSegments() {
		return s.dynamicContents(v.Manifest, swift.Path{})
	}
	return wholeFile(v), nil
}

// dynamicContents lists the segments of a dynamic large object. The caller must be
// allowed to list them and to read each one. replaced is about to become the manifest.
func (s *swiftRequest) dynamicContents(manifest string, replaced swift.Path) (c content, _ error) {
	prefix, err := swift.ParseEscapedPath(manifest)
	if err != nil || !strings.Contains(strings.TrimPrefix(manifest, "/"), "/") {
		return c, failWith("InvalidRequest", manifestHeader+" must be CONTAINER/PREFIX, percent-encoded.")
	}
	list, err := s.openListing(prefix.Container, swift.Page{Prefix: prefix.Object, Limit: swift.MaxListing})
	if hasCode(err, "NoSuchBucket") {
		return content{etag: emptyMD5}, nil
	}
	if err != nil {
		return c, err
	}
	var segments []swift.Segment
	w := &walker{ctx: s.ctx, b: list.b, prefix: prefix.Object}
	for f := range w.keys() {
		path := swift.Path{Container: prefix.Container, Object: f.key}
		v, err := list.b.loadFound(s.ctx, f)
		if errors.Is(err, errMail) || path == replaced || err == nil && v.isDynamic() { // a manifest is not a segment
			continue
		}
		if len(segments) == maxParts {
			return c, failWith("Conflict", fmt.Sprintf("A dynamic large object has at most %d segments.", maxParts))
		}
		q, err := s.open(http.MethodGet, path, nil, nil)
		if err == nil {
			v, _, err = q.readable()
		}
		if hasCode(err, "NoSuchKey") {
			continue
		}
		if err != nil {
			return c, err
		}
		segments = append(segments, swift.Segment{Hash: swiftETag(v.etagOrEmpty())})
		c.pieces = append(c.pieces, piece{v, 0, v.attr.Size})
	}
	c.etag = swift.LargeETag(segments)
	return c, w.err
}

// compose stores an object that consists of ranges of others. Ranges in the same
// volume are shared, and the rest are copied. The caller has set o.ETag and checked the quota.
func (q *request) compose(o *object, c content, manifest []byte) error {
	cond, err := q.putConditions()
	switch {
	case err != nil:
		return err
	case c.size() > maxObject:
		return fail("EntityTooLarge")
	case o.ETag == emptyMD5: // may be a directory
		_, err := q.write(q.key, o, &body{r: http.NoBody}, cond)
		return err
	}
	file, err := q.b.begin(q.ctx, q.key, "")
	if err != nil {
		return err
	}
	defer file.f.Release()
	for _, p := range c.pieces {
		if p.n == 0 {
			continue
		}
		q.patience()
		if err := q.copyRange(file, p.attr.Ino, p.off, p.n, false); err != nil {
			return err
		}
		if err := q.unchanged(p.version); err != nil {
			return err
		}
	}
	if manifest != nil {
		if err := q.b.ns.SetXattr(q.ctx, objstore.SetXattr{Ino: file.ino, Name: manifestAttr, Value: manifest}); err != nil {
			return fmt.Errorf("store the manifest of %s/%s: %w", q.bucket, q.key, err)
		}
	}
	_, err = q.commit(q.key, o, file, cond)
	return err
}

func (s *swiftRequest) putDynamic() error {
	if err := s.requireNoBody("The manifest of a dynamic large object"); err != nil {
		return err
	}
	q, o, err := s.openUpload(s.path, s.uploadHeaders(nil, s.key))
	if err != nil {
		return err
	}
	o.Manifest = s.r.Header.Get(manifestHeader)
	c, err := s.dynamicContents(o.Manifest, s.path)
	if err != nil {
		return err
	}
	if want := s.wantedETag(); want != "" && want != emptyMD5 {
		return fail("BadDigest")
	}
	o.ETag = c.s3ETag()
	if err := q.checkQuota(c.size()); err != nil {
		return err
	}
	if err := q.compose(o, c, nil); err != nil {
		return err
	}
	return s.created(emptyMD5)
}

func (s *swiftRequest) putStatic() error {
	q, o, err := s.openUpload(s.path, s.uploadHeaders(nil, s.key))
	if err != nil {
		return err
	}
	q.r.Body, q.r.ContentLength = s.r.Body, s.r.ContentLength
	data, err := q.document()
	if hasCode(err, "MalformedXML") {
		return failWith("InvalidRequest", fmt.Sprintf("The manifest has more than %d bytes.", swift.MaxManifest))
	}
	if err != nil {
		return err
	}
	entries, paths, err := swift.ParseManifest(data)
	if err != nil {
		return badRequest(err)
	}
	var c content
	segments := make([]swift.Segment, len(entries))
	for i, e := range entries {
		p, err := s.checkSegment(e, paths[i], &segments[i])
		if err != nil {
			return segmentError(paths[i], err)
		}
		c.pieces = append(c.pieces, p)
	}
	c.etag = swift.LargeETag(segments)
	if want := s.wantedETag(); want != "" && want != c.etag {
		return fail("BadDigest")
	}
	manifest, err := swift.PackSegments(segments)
	if err != nil {
		return err
	}
	if len(manifest) > objstore.MaxXattr {
		return failWith("InvalidRequest", fmt.Sprintf("The manifest has more than %d bytes after compression. Use fewer segments or shorter names.", objstore.MaxXattr))
	}
	o.ETag = c.s3ETag()
	if err := q.checkQuota(c.size()); err != nil {
		return err
	}
	if err := q.compose(o, c, manifest); err != nil {
		return err
	}
	return s.created(`"` + c.etag + `"`)
}

// checkSegment compares an entry of a manifest with its object, and fills in stored.
func (s *swiftRequest) checkSegment(e swift.SegmentRequest, path swift.Path, stored *swift.Segment) (p piece, err error) {
	if path == s.path {
		return p, failWith("InvalidRequest", "A manifest cannot list itself.")
	}
	if _, p.version, err = s.openCopy(path, s.path); err != nil {
		return p, err
	}
	p.n = p.attr.Size
	*stored = swift.Segment{Name: path.String(), Hash: swiftETag(p.etagOrEmpty()), Bytes: p.n}
	switch {
	case p.isDynamic():
		return p, unsupported("A dynamic large object as a segment")
	case e.ETag != "" && strings.Trim(e.ETag, `"`) != stored.Hash:
		return p, failWith("InvalidRequest", "The ETag does not match.")
	case e.Size != "" && e.Size.String() != strconv.FormatUint(p.n, 10):
		return p, failWith("InvalidRequest", "The size does not match.")
	case e.Range != "":
		var ok bool
		if p.off, p.n, ok, _ = parseRange("bytes="+e.Range, stored.Bytes); !ok {
			return p, failWith("InvalidRequest", "The range is not valid.")
		}
		if p.n != stored.Bytes {
			stored.Range = fmt.Sprintf("%d-%d", p.off, p.off+p.n-1)
		}
	}
	return p, nil
}

// segmentError names the segment in a client's error. A missing segment is not a
// missing manifest, so it has status 400.
func segmentError(path swift.Path, err error) error {
	e := swiftError(toError(err))
	if e.Status >= 500 {
		return err
	}
	code := "InvalidRequest"
	if e.Code == "AccessDenied" {
		code = e.Code
	}
	return failWith(code, fmt.Sprintf("Segment %s: %s", path.Escaped(), e.Message))
}

// storedManifest returns nil unless the object was uploaded as a static large object.
func (s *swiftRequest) storedManifest(v *version) ([]byte, error) {
	if !v.isStatic() {
		return nil, nil
	}
	data, err := s.g.ns.GetXattr(s.ctx, v.attr.Ino, manifestAttr)
	if errors.Is(err, objstore.NoAttr) {
		return nil, nil
	}
	return data, err
}

func (s *swiftRequest) segments(v *version) ([]swift.Segment, error) {
	data, err := s.storedManifest(v)
	if err != nil || data == nil {
		return []swift.Segment{}, err
	}
	segments, err := swift.UnpackSegments(data)
	if err != nil {
		return nil, fmt.Errorf("read the manifest of %s: %w: %w", s.path.Escaped(), objstore.Corrupt, err)
	}
	return segments, nil
}

// sendManifest serves multipart-manifest=get.
func (s *swiftRequest) sendManifest(v *version) error {
	if v.isDynamic() {
		s.objectHeaders(v, emptyMD5)
		return s.done(http.StatusOK)
	}
	segments, err := s.segments(v)
	if err != nil {
		return err
	}
	var body []byte
	if s.query.Get("format") == "raw" {
		raw := make([]swift.SegmentRequest, len(segments))
		for i, e := range segments {
			raw[i] = swift.SegmentRequest{Path: e.Name, ETag: e.Hash, Size: json.Number(strconv.FormatUint(e.Bytes, 10)), Range: e.Range}
		}
		body, err = json.Marshal(raw)
	} else {
		body, err = json.Marshal(segments)
	}
	if err != nil {
		return err
	}
	s.objectHeaders(v, "")
	clearObjectHeaders(s.w.Header())
	s.w.Header().Set("Etag", fmt.Sprintf("%x", md5.Sum(body)))
	return s.sendDocument(http.StatusOK, swift.JSON, body)
}
