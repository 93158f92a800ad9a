package s3

import (
	"net/http"

	"pillarbox/objstore/s3/objects"
)

func (q *request) putObject() (err error) {
	if q.to, err = q.b.StartPut(q.key, q.tagExtras()); err != nil {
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
	v, err := q.to.Write(o, objects.Payload{Reader: body, Size: body.size, Verify: body.verify}, cond)
	if err != nil {
		return err
	}
	q.putHeaders(v)
	return q.done(http.StatusOK)
}

// putHeaders tells what was made.
func (q *request) putHeaders(v *objects.Version) {
	h := q.w.Header()
	h.Set("ETag", `"`+v.ETag+`"`)
	q.encryptionHeader(v.Attr.Ino)
	q.madeHeader(v)
	if v.Sum != nil {
		h.Set(sumHeader(v.Sum.Algorithm), v.Sum.Value)
		h.Set("X-Amz-Checksum-Type", v.Sum.Kind())
	}
	if s := expiration(q.b.Bucket, v); s != "" {
		h.Set("X-Amz-Expiration", s)
	}
	q.size = int64(v.Attr.Size)
}

func (q *request) versionHeader(v *objects.Version) {
	if q.b.Versioned() {
		q.w.Header().Set("X-Amz-Version-Id", v.ID())
	}
}

// madeHeader tells the version of an object just made.
func (q *request) madeHeader(v *objects.Version) {
	if q.b.Rec.Versioning == "Enabled" {
		q.w.Header().Set("X-Amz-Version-Id", v.ID())
	}
}
