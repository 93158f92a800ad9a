package s3

import (
	"encoding/xml"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"pillarbox/objstore"
)

// source finds what a copy is to be made of.
func (q *request) source() (*handle, *version, error) {
	s := strings.TrimPrefix(q.r.Header.Get("X-Amz-Copy-Source"), "/")
	s, rawQuery, _ := strings.Cut(s, "?")
	id := ""
	if rest, ok := strings.CutPrefix(rawQuery, "versionId="); ok {
		id = rest
	}
	path, err := url.PathUnescape(s)
	if err != nil {
		return nil, nil, failWith("InvalidArgument", "The copy source is malformed.")
	}
	name, key, ok := strings.Cut(path, "/")
	if !ok || key == "" {
		return nil, nil, failWith("InvalidArgument", "The copy source must be a bucket and a key.")
	}
	b, err := q.caller().open(name, true)
	if err != nil {
		return nil, nil, err
	}
	if want := q.r.Header.Get("X-Amz-Source-Expected-Bucket-Owner"); want != "" && want != b.rec.Owner {
		return nil, nil, fail("AccessDenied")
	}
	v, err := b.readable("s3:GetObject", key, id)
	if err != nil {
		var e *Error
		if id != "" && errors.As(err, &e) && e.Code == "MethodNotAllowed" {
			err = failWith("InvalidRequest", "The source of a copy request may not specifically refer to a delete marker by version id.")
		}
		return nil, nil, err
	}
	return b, v, readConditions(q.r.Header, v, v.etagOrEmpty(), "X-Amz-Copy-Source-", true)
}

type copyXML struct {
	XMLName      xml.Name
	Xmlns        string `xml:"xmlns,attr"`
	ETag         string
	LastModified string
	sumsOf
}

func (q *request) copyObject() error {
	extra := q.tagExtras()
	if err := q.startWrite(extra); err != nil {
		return err
	}
	src, v, err := q.source()
	if err != nil {
		return err
	}
	replace := strings.EqualFold(q.r.Header.Get("X-Amz-Metadata-Directive"), "REPLACE")
	o, err := q.newObject()
	if err != nil {
		return err
	}
	if src.name == q.b.name && v.key == q.key && v.latest && !replace && q.r.Header.Get("X-Amz-Storage-Class") == "" && o.Redirect == "" && q.param(sseHeader) == "" {
		return failWith("InvalidRequest", "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, storage class, website redirect location or encryption attributes.")
	}
	if !replace {
		o.Headers, o.User = v.Headers, v.User
	}
	if !strings.EqualFold(q.r.Header.Get("X-Amz-Tagging-Directive"), "REPLACE") {
		o.Tags = v.Tags
	}
	algorithm, _, err := wantedSum(q.r.Header)
	if err != nil {
		return err
	}
	if algorithm == "" && v.Sum != nil {
		algorithm = v.Sum.Algorithm
	}
	cond, err := q.putConditions()
	if err != nil {
		return err
	}
	var made *version
	if v.attr.IsDir() {
		made, err = q.to.write(o, emptyPayload(), cond)
	} else {
		made, err = q.to.copyFrom(v, o, algorithm, cond)
	}
	if err != nil {
		return err
	}
	if src.versioned() {
		q.w.Header().Set("X-Amz-Copy-Source-Version-Id", v.id())
	}
	q.madeHeader(made)
	x := copyXML{XMLName: xml.Name{Local: "CopyObjectResult"}, Xmlns: xmlns, ETag: `"` + made.ETag + `"`, LastModified: made.modified().Format(xmlTime)}
	x.setSum(made.Sum)
	return q.answerXML(http.StatusOK, &x)
}

// copyFrom makes an object of another's bytes, which are shared where both are in
// one volume. What was known of them holds for the copy.
func (w *writer) copyFrom(v *version, o *object, algorithm string, cond conditions) (*version, error) {
	if err := w.checkQuota(v.attr.Size); err != nil {
		return nil, err
	}
	p, err := w.begin(w.ctx, w.key, algorithm)
	if err != nil {
		return nil, err
	}
	defer p.f.Release()
	etag, err := w.etag(w.ctx, v)
	if err != nil {
		return nil, err
	}
	known := algorithm == "" || v.Sum != nil && v.Sum.Algorithm == algorithm
	if err := w.copyRange(p, v.attr.Ino, 0, v.attr.Size, !known); err != nil {
		return nil, err
	}
	if err := w.unchanged(v.attr); err != nil {
		return nil, err
	}
	o.ETag, o.Parts = etag, v.Parts
	switch {
	case known:
		o.Sum = v.Sum
	default:
		o.Sum = &checksum{Algorithm: algorithm, Value: p.dgst.checksum()}
	}
	return w.commit(o, p, cond)
}

// unchanged fails if a source's bytes may not be those that its ETag is about.
func (w *writer) unchanged(was objstore.Attr) error {
	a, err := w.ns.GetAttr(w.ctx, was.Ino)
	if err != nil {
		return err
	}
	if a.Size != was.Size || a.Mtime != was.Mtime {
		return errBusy(w.bucket, w.key)
	}
	return nil
}
