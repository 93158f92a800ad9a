package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"pillarbox/objstore/s3/internal/swift"
)

// This file handles dynamic large objects, whose segments are all objects with a prefix.

// maxManifestBody limits the manifest's own data, which is stored with the object's metadata.
const maxManifestBody = 4 << 10

// dynamicManifest is a manifest that exists, or is about to.
type dynamicManifest struct {
	*object
	container *handle
	key       string
	body      []byte
}

var errForeignSegments = failWith("Conflict", "The container of the segments belongs to another user.")

// contents returns what Swift serves for an object.
func (s *swiftRequest) contents(h *handle, v *version) (content, error) {
	if !followsSegments(v) {
		return wholeFile(v), nil
	}
	body, err := s.storedManifest(v)
	if err != nil {
		return content{}, err
	}
	c, err := s.dynamicContents(dynamicManifest{&v.object, h, v.key, body})
	if errors.Is(err, errForeignSegments) && v.attr.Size > 0 { // somebody has taken the name since the upload
		return wholeFile(v), nil
	}
	return c, err
}

// openSegments opens the container of the segments for the caller and for the manifest's author.
func (s *swiftRequest) openSegments(m dynamicManifest, name string) (reader, author *handle, err error) {
	if s.scope != "" && name != s.scope {
		return nil, nil, failWith("Unauthorized", "A container's TempURL key gives no access to other containers.")
	}
	by, err := s.authorOf(m.object)
	if err == nil {
		author, err = by.open(name, true)
	}
	if err == nil {
		reader, err = s.open(name, true)
	}
	if err == nil && (reader.dir != author.dir || !reader.sameOwner(m.container.bucket) && !author.isOwner() && author.right == "") {
		err = errForeignSegments
	}
	return reader, author, err
}

// dynamicContents lists the segments. The caller must be allowed to list and read them. So must the
// manifest's author, unless they are still those of the upload.
func (s *swiftRequest) dynamicContents(m dynamicManifest) (content, error) {
	prefix, err := swift.ParseEscapedPath(m.Manifest)
	if err != nil || !strings.Contains(strings.TrimPrefix(m.Manifest, "/"), "/") {
		return content{}, failWith("InvalidRequest", manifestHeader+" must be CONTAINER/PREFIX, percent-encoded.")
	}
	reader, author, err := s.openSegments(m, prefix.Container)
	if hasCode(err, "NoSuchBucket") {
		return content{etag: emptyMD5}, nil
	} else if err != nil {
		return content{}, err
	}
	c, err := m.list(reader, prefix.Object)
	if err != nil || c.s3ETag() == m.ETag || author.user.idOrEmpty() == s.user.idOrEmpty() {
		return c, err
	}
	allowed, err := m.list(author, prefix.Object)
	if hasCode(err, "AccessDenied") || err == nil && allowed.etag != c.etag {
		err = failWith("AccessDenied", "The author of the manifest may not read its segments.")
	}
	return c, err
}

// list returns the segments as one user sees them.
func (m dynamicManifest) list(h *handle, prefix string) (c content, _ error) {
	if err := mayList(h, swift.Page{Prefix: prefix, Limit: swift.MaxListing}); err != nil {
		return c, err
	}
	var segments []swift.Segment
	before, beside := 0, h.dir == m.container.dir
	w := &walker{ctx: h.ctx, b: h.bucket, prefix: prefix}
	for f := range w.keys() {
		h.progress()
		v, err := h.loadFound(h.ctx, f)
		if errors.Is(err, errMail) || beside && f.key == m.key || err == nil && isDynamic(v) { // a manifest is not a segment
			continue
		}
		if len(segments) == maxParts {
			return c, failWith("Conflict", fmt.Sprintf("A dynamic large object has at most %d segments.", maxParts))
		}
		if v, err = h.readable("s3:GetObject", f.key, ""); hasCode(err, "NoSuchKey") {
			continue
		}
		if err = cmp.Or(err, reserveEntry(h.ctx, "")); err != nil {
			return c, err
		}
		segments, c.pieces = append(segments, swift.Segment{Hash: swiftETag(v.etagOrEmpty())}), append(c.pieces, v.whole())
		if f.key < m.key {
			before++
		}
	}
	if beside && strings.HasPrefix(m.key, prefix) && len(m.body) > 0 {
		segments = slices.Insert(segments, before, swift.Segment{Hash: hashOf(m.body)})
		c.pieces = slices.Insert(c.pieces, before, piece{data: m.body, n: uint64(len(m.body))})
	}
	c.etag = swift.LargeETag(segments)
	return c, w.err
}

func errManifestBody() error {
	return unsupported(fmt.Sprintf("X-Object-Manifest on an object with more than %d bytes of its own", maxManifestBody))
}

func (s *swiftRequest) putDynamic(u swiftUpload) error {
	body, err := io.ReadAll(io.LimitReader(s.body(), maxManifestBody+1))
	switch {
	case err != nil:
		return err
	case len(body) > maxManifestBody:
		return errManifestBody()
	}
	if err := s.checkETag(hashOf(body)); err != nil {
		return err
	}
	if err := s.storeDynamic(u, body); err != nil {
		return err
	}
	return s.created(hashOf(body))
}

// storeDynamic stores the request's manifest with the joined segments.
func (s *swiftRequest) storeDynamic(u swiftUpload, body []byte) error {
	o := u.record
	o.Manifest, o.Author, o.AuthorSerial = s.r.Header.Get(manifestHeader), s.user.ID, serialOf(s.user)
	c, err := s.dynamicContents(dynamicManifest{o, u.handle, u.key, body})
	if err != nil {
		return err
	}
	o.ETag = c.s3ETag()
	return u.join(composition{pieces: c.pieces, manifest: body})
}

// ownData returns the data that an object keeps when it gets another manifest.
func (s *swiftRequest) ownData(v *version) (data []byte, _ error) {
	if isDynamic(v) {
		return s.storedManifest(v)
	} else if v.attr.Size > maxManifestBody {
		return nil, errManifestBody()
	}
	err := v.whole().read(s.ctx, s.store.ns, func(b []byte) error { data = append(data, b...); return nil })
	return data, err
}
