package s3

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/objects"
)

type completeXML struct {
	XMLName xml.Name       `xml:"CompleteMultipartUpload"`
	Parts   []completePart `xml:"Part"`
}

type completePart struct {
	PartNumber int
	ETag       string
	sumsOf
}

type completedXML struct {
	XMLName  xml.Name `xml:"CompleteMultipartUploadResult"`
	Xmlns    string   `xml:"xmlns,attr"`
	Location string
	Bucket   string
	Key      string
	ETag     string
	sumsOf
	ChecksumType string `xml:",omitempty"`
}

func (q *request) completeUpload() error {
	if err := q.startWrite(nil); err != nil {
		return err
	}
	// A checksum is the object's here, not the body's.
	sums := http.Header{}
	for _, a := range algorithms {
		sums[http.CanonicalHeaderKey(sumHeader(a))] = q.r.Header[http.CanonicalHeaderKey(sumHeader(a))]
		q.r.Header.Del(sumHeader(a))
	}
	data, err := q.document()
	if err != nil {
		return err
	}
	var doc completeXML
	if err := decodeXML(q.ctx, data, objects.MaxParts, &doc); err != nil {
		return err
	}
	id := q.query.Get("uploadId")
	u, err := q.b.Upload(q.ctx, q.key, id)
	var e *objects.Error
	if errors.As(err, &e) && e.Code == "NoSuchUpload" {
		// It may be done already, and the answer have been lost.
		if v, verr := q.b.Current(q.ctx, q.key); verr == nil && v != nil && v.Upload != "" && v.Upload == id {
			return q.completed(v)
		}
	}
	if err != nil {
		return err
	}
	if len(doc.Parts) == 0 || len(doc.Parts) > objects.MaxParts {
		return objects.Fail("MalformedXML")
	}
	cond, err := q.putConditions()
	if err != nil {
		return err
	}
	v, err := q.assemble(u, doc.Parts, sums.Get(sumHeader(u.Algorithm)), cond)
	if err != nil {
		return err
	}
	q.b.DropUpload(q.ctx, u)
	return q.completed(v)
}

func (q *request) completed(v *objects.Version) error {
	q.storedEncryptionHeader(v.Attr)
	q.madeHeader(v)
	if s := expiration(q.b.Bucket, v); s != "" {
		q.w.Header().Set("X-Amz-Expiration", s)
	}
	x := completedXML{Xmlns: xmlns, Location: "http://" + q.r.Host + "/" + q.b.Name + "/" + q.key, Bucket: q.b.Name, Key: q.key, ETag: `"` + v.ETag + `"`}
	if v.Sum != nil {
		x.setSum(v.Sum)
		x.ChecksumType = v.Sum.Kind()
	}
	return q.answerXML(http.StatusOK, &x)
}

// choose finds the parts that a completion names, and checks them.
func (q *request) choose(u *objects.Upload, named []completePart) ([]objects.StoredPart, error) {
	have, err := q.b.Parts(q.ctx, u)
	if err != nil {
		return nil, err
	}
	var chosen []objects.StoredPart
	// Of several with one number the last is meant.
	for i := len(named) - 2; i >= 0; i-- {
		if named[i].PartNumber == named[i+1].PartNumber {
			named = slices.Delete(named, i, i+1)
		}
	}
	for i, n := range named {
		if i > 0 && n.PartNumber <= named[i-1].PartNumber {
			return nil, objects.Fail("InvalidPartOrder")
		}
		j, ok := slices.BinarySearchFunc(have, n.PartNumber, func(p objects.StoredPart, n int) int { return p.Number - n })
		if !ok || strings.Trim(n.ETag, `"`) != have[j].ETag {
			return nil, objects.Fail("InvalidPart")
		}
		if s := n.sum(); s != "" && have[j].Sum != nil && s != have[j].Sum.Value {
			return nil, objects.Fail("InvalidPart")
		}
		chosen = append(chosen, have[j])
	}
	for _, p := range chosen[:len(chosen)-1] {
		if p.Size < objects.MinPart {
			return nil, objects.Fail("EntityTooSmall")
		}
	}
	return chosen, nil
}

// assemble makes the object of an upload's parts, which share their bytes with it.
func (q *request) assemble(u *objects.Upload, named []completePart, want string, cond objects.Conditions) (*objects.Version, error) {
	parts, err := q.choose(u, named)
	if err != nil {
		return nil, err
	}
	o := u.Object
	if err := joinParts(&o, u, parts); err != nil {
		return nil, err
	}
	if want != "" && o.Sum != nil && strings.Split(want, "-")[0] != strings.Split(o.Sum.Value, "-")[0] {
		return nil, objects.FailWith("BadDigest", "The checksum of the object did not match.")
	}
	p, err := q.b.Begin(q.ctx, q.key, "")
	if err != nil {
		return nil, err
	}
	defer p.File.Release()
	for _, s := range parts {
		if err := q.to.CopyRange(p, s.Ino, 0, s.Size, false); err != nil {
			return nil, objects.NoUpload(err)
		}
	}
	return q.to.Commit(&o, p, cond)
}

// joinParts works out what is known of an object from what is known of its parts.
func joinParts(o *objects.Object, u *objects.Upload, parts []objects.StoredPart) error {
	etags, sums := md5.New(), objects.NewHash(u.Algorithm)
	whole := newJoined(u.Algorithm)
	for _, s := range parts {
		raw, err := hex.DecodeString(s.ETag)
		if err != nil {
			return fmt.Errorf("ETag of part %d of upload %s: %w", s.Number, u.ID, objstore.Corrupt)
		}
		etags.Write(raw)
		one := objects.Part{Number: s.Number, Size: s.Size}
		if u.Algorithm != "" {
			if s.Sum == nil || s.Sum.Algorithm != u.Algorithm {
				return fmt.Errorf("part %d of upload %s has no %s: %w", s.Number, u.ID, u.Algorithm, objstore.Corrupt)
			}
			if raw, err = base64.StdEncoding.DecodeString(s.Sum.Value); err != nil {
				return fmt.Errorf("checksum of part %d of upload %s: %w: %w", s.Number, u.ID, objstore.Corrupt, err)
			}
			one.Sum = s.Sum.Value
			sums.Write(raw)
			whole.add(raw, s.Size)
		}
		o.Parts = append(o.Parts, one)
	}
	o.ETag = fmt.Sprintf("%x-%d", etags.Sum(nil), len(parts))
	o.Upload = u.ID
	switch {
	case u.Algorithm == "":
	case u.Composite:
		o.Sum = &objects.Checksum{Algorithm: u.Algorithm, Value: fmt.Sprintf("%s-%d", base64.StdEncoding.EncodeToString(sums.Sum(nil)), len(parts)), Composite: true}
	default:
		o.Sum = &objects.Checksum{Algorithm: u.Algorithm, Value: whole.value()}
	}
	return nil
}
