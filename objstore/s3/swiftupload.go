package s3

import (
	"cmp"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strings"

	"pillarbox/objstore/s3/internal/swift"
)

// This file writes and copies objects for Swift.

// swiftUpload is an authorised upload.
type swiftUpload struct {
	*writer
	record *object
	cond   conditions
}

func (u swiftUpload) join(c composition) error {
	_, err := u.compose(u.record, c, u.cond)
	return err
}

// newUpload applies the request's metadata on top of that of base. An empty value removes an item.
func (s *swiftRequest) newUpload(w *writer, base *object) (swiftUpload, error) {
	h, o := s.r.Header, w.newRecord()
	u := swiftUpload{w, o, conditions{match: h.Get("If-Match"), noneMatch: h.Get("If-None-Match"), size: -1}}
	o.User = map[string][]byte{}
	maps.Copy(o.Headers, base.Headers)
	maps.Copy(o.User, base.User)
	maps.Copy(o.User, s.metadataChanges("Object"))
	for _, name := range kept {
		if h[name] != nil {
			o.Headers[name] = h.Get(name)
		}
	}
	maps.DeleteFunc(o.Headers, func(_, value string) bool { return value == "" })
	maps.DeleteFunc(o.User, func(_ string, value []byte) bool { return len(value) == 0 })
	if o.Headers["Content-Type"] == "" || swift.IsTrue(h.Get("X-Detect-Content-Type")) {
		o.Headers["Content-Type"] = cmp.Or(base.Headers["Content-Type"], guessType(w.key), defaultContentType)
	}
	return u, checkMetadataSize(o.User)
}

// guessType returns the media type that Swift gives a name, or "".
func guessType(name string) string {
	guess, _, _ := strings.Cut(mime.TypeByExtension(path.Ext(name)), ";")
	return strings.Replace(guess, "audio/wav", "audio/x-wav", 1)
}

// onlyType returns a record with nothing but an object's content type.
func onlyType(v *version) *object {
	return &object{Headers: map[string]string{"Content-Type": v.Headers["Content-Type"]}}
}

// checkETag compares an upload with the ETag that the client expects.
func (s *swiftRequest) checkETag(etag string) error {
	if want := strings.Trim(s.r.Header.Get("Etag"), `"`); want != "" && !strings.EqualFold(want, etag) {
		return fail("BadDigest")
	}
	return nil
}

func (s *swiftRequest) put() error {
	h := s.r.Header
	copying, dynamic, static := h.Get("X-Copy-From") != "", h.Get(manifestHeader) != "", s.query.Has("multipart-manifest")
	switch {
	case static && (copying || dynamic):
		return failWith("InvalidRequest", "multipart-manifest=put cannot be combined with X-Copy-From or X-Object-Manifest.")
	case cmp.Or(h.Get("If-None-Match"), "*") != "*":
		return failWith("InvalidRequest", "If-None-Match must be * in an upload.")
	case copying:
		source, err := s.locationIn("X-Copy-From")
		if err != nil {
			return err
		}
		return s.copy(source, s.at(s.path))
	}
	w, err := s.startUpload(s.at(s.path), nil)
	if err = cmp.Or(err, requireLength(s.r)); err != nil {
		return err
	}
	u, err := s.newUpload(w, &object{})
	switch {
	case err != nil:
		return err
	case static:
		return s.putStatic(u)
	case dynamic:
		return s.putDynamic(u)
	}
	v, err := u.write(u.record, payload{Reader: s.body(), size: s.r.ContentLength, verify: func(o *object) error { return s.checkETag(o.ETag) }}, u.cond)
	if err != nil {
		return err
	}
	s.size = int64(v.attr.Size)
	return s.created(v.ETag)
}

func (s *swiftRequest) created(etag string) error {
	s.w.Header().Set("Etag", etag)
	s.w.Header().Set("Last-Modified", s.now.UTC().Format(http.TimeFormat))
	return s.done(http.StatusCreated)
}

// locationIn reads a header that names an object, and the one that names its account.
func (s *swiftRequest) locationIn(header string) (location, error) {
	p, err := swift.ParseEscapedPath(s.r.Header.Get(header))
	if err != nil || p.Object == "" {
		return location{}, failWith("PreconditionFailed", header+" must be CONTAINER/OBJECT, percent-encoded.")
	}
	account, err := url.PathUnescape(cmp.Or(s.r.Header.Get(header+"-Account"), "AUTH_"+s.account))
	id, ok := strings.CutPrefix(account, "AUTH_")
	if err != nil || !ok || id == "" {
		return location{}, failWith("PreconditionFailed", header+"-Account must be AUTH_USER.")
	}
	return location{id, p}, nil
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
	to, err := s.locationIn("Destination")
	if err != nil {
		return err
	}
	return s.copy(s.at(s.path), to)
}

func (s *swiftRequest) copy(from, to location) error {
	if s.r.Header.Get(manifestHeader) != "" {
		return unsupported("A copy with the header " + manifestHeader)
	}
	h, v, err := s.object(from)
	if err = cmp.Or(s.requireNoBody("A copy request"), err); err != nil {
		return err
	}
	w, err := s.startUpload(to, &from.Path)
	if err != nil {
		return err
	}
	base := &v.object
	if swift.IsTrue(s.r.Header.Get("X-Fresh-Metadata")) {
		base = onlyType(v)
	}
	u, err := s.newUpload(w, base)
	if err != nil {
		return err
	}
	u.cond.match = "" // it applies to the source
	data, err := s.copiedData(h, v, u.record)
	if err == nil {
		err = u.join(composition{pieces: data})
	}
	if err != nil {
		return err
	}
	s.w.Header().Set("X-Copied-From", from.Escaped()[1:])
	s.w.Header().Set("X-Copied-From-Account", "AUTH_"+from.account)
	s.w.Header().Set("X-Copied-From-Last-Modified", v.httpTime())
	return s.created(swiftETag(u.record.ETag))
}

// copiedData checks the conditions of a copy, and puts what is known about its data into the record.
func (s *swiftRequest) copiedData(h *handle, v *version, o *object) (pieces, error) {
	c, err := s.contents(h, v)
	if err != nil {
		return nil, err
	}
	if err := readConditions(onlyHeaders(s.r.Header, "If-Match", "If-Modified-Since", "If-Unmodified-Since"), v, c.etag, "", true); err != nil {
		return nil, err
	}
	o.Tags = v.Tags
	switch ranges, err := parseRanges(s.r.Header.Get("Range"), c.size()); {
	case err != nil:
		return nil, err
	case len(ranges) == 1 && s.r.Header.Get("Etag") == "":
		return c.slice(ranges[0].off, ranges[0].n), nil
	case s.r.Header.Get("Range") != "":
		return nil, unsupported("A copy with an invalid range, several ranges, or a range and an ETag")
	case isStatic(v) && c.size() <= maxPut: // the copy is an ordinary object, with an MD5
	case followsSegments(v):
		o.ETag = c.s3ETag()
	default:
		o.ETag, o.Sum, o.Parts = v.etagOrEmpty(), v.Sum, v.Parts
	}
	return c.pieces, s.checkETag(c.etag)
}

// post replaces an object's metadata. As in S3, it copies the object onto itself,
// so that a locked version never changes.
func (s *swiftRequest) post() error {
	w, err := s.startUpload(s.at(s.path), &s.path)
	if err = cmp.Or(s.requireNoBody("A POST request"), err); err != nil {
		return err
	}
	v, err := w.replaced()
	if err != nil {
		return err
	}
	u, err := s.newUpload(w, onlyType(v))
	if err != nil {
		return err
	}
	u.cond.match = v.etagOrEmpty() // do not undo a concurrent upload
	if err := s.rewrite(u, v); hasCode(err, "PreconditionFailed") {
		return failWith("Conflict", "The object was replaced during the request. Try again.")
	} else if err != nil {
		return err
	}
	return s.done(http.StatusAccepted)
}

func (s *swiftRequest) rewrite(u swiftUpload, v *version) error {
	o := u.record
	o.Tags, o.Owner, o.OwnerSerial, o.Grants, o.Foreign = v.Tags, v.Owner, v.OwnerSerial, v.Grants, o.Foreign || v.Foreign
	if m := s.r.Header.Get(manifestHeader); m != "" && (m != v.Manifest || !isDynamic(v)) {
		body, err := s.ownData(v)
		if err != nil {
			return err
		}
		return s.storeDynamic(u, body)
	}
	o.ETag, o.Sum, o.Parts = v.etagOrEmpty(), v.Sum, v.Parts
	o.Manifest, o.ManifestMD5, o.Author, o.AuthorSerial = v.Manifest, v.ManifestMD5, v.Author, v.AuthorSerial
	manifest, err := s.storedManifest(v)
	if err != nil {
		return err
	}
	return u.join(composition{pieces: pieces{v.whole()}, manifest: manifest, sameData: true})
}
