package s3

import (
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"pillarbox/objstore/s3/objects"
)

// source finds what a copy is to be made of.
func (q *request) source() (*objects.Handle, *objects.Version, error) {
	s := strings.TrimPrefix(q.r.Header.Get("X-Amz-Copy-Source"), "/")
	s, rawQuery, _ := strings.Cut(s, "?")
	id := ""
	if rest, ok := strings.CutPrefix(rawQuery, "versionId="); ok {
		id = rest
	}
	path, err := url.PathUnescape(s)
	if err != nil {
		return nil, nil, objects.FailWith("InvalidArgument", "The copy source is malformed.")
	}
	name, key, ok := strings.Cut(path, "/")
	if !ok || key == "" {
		return nil, nil, objects.FailWith("InvalidArgument", "The copy source must be a bucket and a key.")
	}
	b, err := q.caller().Open(name, true)
	if err != nil {
		return nil, nil, err
	}
	if want := q.r.Header.Get("X-Amz-Source-Expected-Bucket-Owner"); want != "" && want != b.Rec.Owner {
		return nil, nil, objects.Fail("AccessDenied")
	}
	v, err := b.Readable("s3:GetObject", key, id)
	if err != nil {
		var e *objects.Error
		if id != "" && errors.As(err, &e) && e.Code == "MethodNotAllowed" {
			err = objects.FailWith("InvalidRequest", "The source of a copy request may not specifically refer to a delete marker by version id.")
		}
		return nil, nil, err
	}
	return b, v, objects.ReadConditions(q.r.Header, v, v.KnownETag(), "X-Amz-Copy-Source-", true)
}

// checkCopySize applies the limit of an upload to a copy, as S3 does.
func checkCopySize(size uint64) error {
	if size <= objects.MaxPut {
		return nil
	}
	return objects.FailWith("InvalidRequest", fmt.Sprintf(
		"The specified copy source is larger than the maximum allowable size for a copy source: %d. Copy it in parts.", uint64(objects.MaxPut)))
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
	if err := checkCopySize(v.Attr.Size); err != nil {
		return err
	}
	replace := strings.EqualFold(q.r.Header.Get("X-Amz-Metadata-Directive"), "REPLACE")
	o, err := q.newObject()
	if err != nil {
		return err
	}
	if src.Name == q.b.Name && v.Key == q.key && v.Latest && !replace && q.r.Header.Get("X-Amz-Storage-Class") == "" && o.Redirect == "" && q.param(sseHeader) == "" {
		return objects.FailWith("InvalidRequest", "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, storage class, website redirect location or encryption attributes.")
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
	var made *objects.Version
	if v.Attr.IsDir() {
		made, err = q.to.Write(o, objects.EmptyPayload(), cond)
	} else {
		made, err = q.to.CopyFrom(v, o, algorithm, cond)
	}
	if err != nil {
		return err
	}
	if src.Versioned() {
		q.w.Header().Set("X-Amz-Copy-Source-Version-Id", v.ID())
	}
	q.storedEncryptionHeader(made.Attr)
	q.madeHeader(made)
	x := copyXML{XMLName: xml.Name{Local: "CopyObjectResult"}, Xmlns: xmlns, ETag: `"` + made.ETag + `"`, LastModified: made.Modified().Format(objects.XMLTime)}
	x.setSum(made.Sum)
	return q.answerXML(http.StatusOK, &x)
}
