package s3

import (
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/objects"
)

func partName(n int) string { return fmt.Sprintf("%05d", n) }

func (q *request) uploadPart() error {
	if err := q.startWrite(nil); err != nil {
		return err
	}
	number, err := strconv.Atoi(q.query.Get("partNumber"))
	if err != nil || number < 1 || number > objects.MaxParts {
		return objects.FailWith("InvalidArgument", "Part number must be an integer between 1 and 10000, inclusive.")
	}
	u, err := q.b.Upload(q.ctx, q.key, q.query.Get("uploadId"))
	if err != nil {
		return err
	}
	if q.r.Header.Get("X-Amz-Copy-Source") != "" {
		return q.copyPart(u, number)
	}
	body, err := q.openUpload()
	if err != nil {
		return err
	}
	a, f, err := q.b.Create(q.ctx, u.Dir)
	if err != nil {
		return objects.NoUpload(err)
	}
	defer f.Release()
	algorithm := u.Algorithm
	if algorithm == "" {
		algorithm = body.algorithm
	}
	p := &objects.Pending{Ino: a.Ino, File: f, Digest: objects.NewDigest(algorithm)}
	if err := p.Fill(q.ctx, body, body.size); err != nil {
		return err
	}
	if err := body.finish(); err != nil {
		return err
	}
	if err := q.to.CheckQuota(p.Off); err != nil {
		return err
	}
	o, err := q.keepPart(u, p, number, algorithm)
	if err != nil {
		return err
	}
	q.w.Header().Set("ETag", `"`+o.ETag+`"`)
	if o.Sum != nil {
		q.w.Header().Set(sumHeader(o.Sum.Algorithm), o.Sum.Value)
	}
	return q.done(http.StatusOK)
}

// keepPart names a part's file; it replaces one of the same number.
func (q *request) keepPart(u *objects.Upload, p *objects.Pending, number int, algorithm string) (*objects.Object, error) {
	q.encryptionHeader(p.Ino)
	ns := q.b.NS
	a, err := ns.GetAttr(q.ctx, p.Ino)
	if err != nil {
		return nil, err
	}
	o := &objects.Object{ETag: p.Digest.ETag(), Size: a.Size, Mtime: a.Mtime}
	if algorithm != "" {
		o.Sum = &objects.Checksum{Algorithm: algorithm, Value: p.Digest.Checksum()}
	}
	if err := objects.WriteRecord(q.ctx, ns, p.Ino, objects.ObjectAttr, o); err != nil {
		return nil, err
	}
	for range objects.MaxTries {
		old, err := ns.Lookup(q.ctx, u.Dir, partName(number))
		if err != nil && !errors.Is(err, objstore.NotFound) {
			return nil, objects.NoUpload(err)
		}
		_, err = ns.Link(q.ctx, objstore.Link{Ino: p.Ino, Parent: u.Dir, Name: partName(number), Over: old.Ino})
		if errors.Is(err, objstore.Exist) || errors.Is(err, objstore.NotFound) {
			continue
		}
		return o, objects.NoUpload(err)
	}
	return nil, objects.ErrBusy(q.b.Bucket, u.Key)
}

func (q *request) copyPart(u *objects.Upload, number int) error {
	_, v, err := q.source()
	if err != nil {
		return err
	}
	off, n := uint64(0), v.Attr.Size
	if s := q.r.Header.Get("X-Amz-Copy-Source-Range"); s != "" {
		from, to, ok := strings.Cut(strings.TrimPrefix(s, "bytes="), "-")
		first, err1 := strconv.ParseUint(from, 10, 62)
		last, err2 := strconv.ParseUint(to, 10, 62)
		if !ok || !strings.HasPrefix(s, "bytes=") || err1 != nil || err2 != nil || last < first {
			return objects.FailWith("InvalidArgument", "The x-amz-copy-source-range value must be of the form bytes=first-last.")
		}
		if last >= v.Attr.Size {
			return objects.Fail("InvalidRange")
		}
		off, n = first, last-first+1
	}
	if err := checkCopySize(n); err != nil {
		return err
	}
	a, f, err := q.b.Create(q.ctx, u.Dir)
	if err != nil {
		return objects.NoUpload(err)
	}
	defer f.Release()
	p := &objects.Pending{Ino: a.Ino, File: f, Digest: objects.NewDigest(u.Algorithm)}
	if err := q.to.WithinQuotas(p, n, func() error { return q.to.CopyRange(p, v.Attr.Ino, off, n, true) }); err != nil {
		return err
	}
	o, err := q.keepPart(u, p, number, u.Algorithm)
	if err != nil {
		return err
	}
	x := copyXML{XMLName: xml.Name{Local: "CopyPartResult"}, Xmlns: xmlns, ETag: `"` + o.ETag + `"`, LastModified: time.Unix(0, o.Mtime).UTC().Format(objects.XMLTime)}
	x.setSum(o.Sum)
	return q.answerXML(http.StatusOK, &x)
}

type partXML struct {
	PartNumber   int
	LastModified string `xml:",omitempty"`
	ETag         string `xml:",omitempty"`
	Size         uint64
	sumsOf
}

type partsXML struct {
	XMLName              xml.Name `xml:"ListPartsResult"`
	Xmlns                string   `xml:"xmlns,attr"`
	Bucket               string
	Key                  string
	UploadId             string
	Initiator            ownerXML
	Owner                ownerXML
	StorageClass         string
	PartNumberMarker     int
	NextPartNumberMarker int
	MaxParts             int
	IsTruncated          bool
	ChecksumAlgorithm    string    `xml:",omitempty"`
	ChecksumType         string    `xml:",omitempty"`
	Parts                []partXML `xml:"Part"`
}

func (q *request) listParts() error {
	u, err := q.b.Upload(q.ctx, q.key, q.query.Get("uploadId"))
	if err != nil {
		return err
	}
	if err := q.b.MayObject("s3:ListMultipartUploadParts", &objects.Version{Key: q.key, Object: objects.Object{Owner: u.By}}, objects.PermRead); err != nil {
		return err
	}
	p, err := q.page("max-parts")
	if err != nil {
		return err
	}
	after := 0
	if s := q.query.Get("part-number-marker"); s != "" {
		if after, err = strconv.Atoi(s); err != nil || after < 0 {
			return objects.FailWith("InvalidArgument", "The part-number-marker is malformed.")
		}
	}
	list, err := q.b.Parts(q.ctx, u)
	if err != nil {
		return err
	}
	doc := partsXML{
		Xmlns: xmlns, Bucket: q.b.Name, Key: q.key, UploadId: u.ID, Initiator: q.ownerXML(u.By), Owner: q.ownerXML(u.Object.Owner),
		StorageClass: "STANDARD", PartNumberMarker: after, MaxParts: p.Max, ChecksumAlgorithm: u.Algorithm,
	}
	if u.Algorithm != "" {
		doc.ChecksumType = (&objects.Checksum{Composite: u.Composite}).Kind()
	}
	for _, part := range list {
		if part.Number <= after {
			continue
		}
		if len(doc.Parts) == p.Max {
			doc.IsTruncated = true
			break
		}
		x := partXML{PartNumber: part.Number, LastModified: time.Unix(0, part.Mtime).UTC().Format(objects.XMLTime), ETag: `"` + part.ETag + `"`, Size: part.Size}
		x.setSum(part.Sum)
		doc.Parts = append(doc.Parts, x)
		doc.NextPartNumberMarker = part.Number
	}
	return q.answerXML(http.StatusOK, &doc)
}
