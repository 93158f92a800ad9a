package s3

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"pillarbox/objstore/s3/objects"
)

// theVersion is the version that a request means.
func (q *request) theVersion() (*objects.Version, error) {
	return q.b.Lookup(q.key, q.query.Get("versionId"))
}

// getObject serves GET and HEAD.
func (q *request) getObject() error { return objects.SendCurrent(q.w, q.sendObject) }

func (q *request) sendObject() error {
	v, err := q.b.Readable(versionAction(q, "s3:GetObject"), q.key, q.query.Get("versionId"))
	if err != nil {
		return err
	}
	etag := v.KnownETag()
	if err := objects.ReadConditions(q.r.Header, v, etag, "", false); err != nil {
		return err
	}
	q.size = int64(v.Attr.Size)
	off, n, partial := uint64(0), v.Attr.Size, false
	sum := v.Sum
	if s := q.query.Get("partNumber"); s != "" {
		if off, n, sum, err = v.PartRange(s); err != nil {
			return err
		}
		if len(v.Parts) > 0 {
			q.w.Header().Set("X-Amz-Mp-Parts-Count", strconv.Itoa(len(v.Parts)))
		}
		partial = true
	} else if s := q.r.Header.Get("Range"); s != "" {
		var ok bool
		if off, n, ok, err = objects.ParseRange(s, v.Attr.Size); err != nil {
			return err
		}
		if partial = ok; partial {
			sum = nil
		}
	}
	q.objectHeaders(v, etag, sum)
	h := q.w.Header()
	h.Set("Content-Length", strconv.FormatUint(n, 10))
	status := http.StatusOK
	if partial {
		status = http.StatusPartialContent
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", off, off+n-1, v.Attr.Size))
		if n == 0 {
			h.Del("Content-Range")
		}
	}
	if q.r.Method == http.MethodHead || n == 0 || v.Attr.IsDir() {
		q.w.WriteHeader(status)
		return nil
	}
	return objects.SendData(q.b.Caller, q.w, status, objects.Pieces{v.Whole()}.Slice(off, n))
}

// objectHeaders tells about an object.
func (q *request) objectHeaders(v *objects.Version, etag string, sum *objects.Checksum) {
	h := q.w.Header()
	h.Set("ETag", `"`+etag+`"`)
	h.Set("Last-Modified", v.HTTPTime())
	h.Set("Accept-Ranges", "bytes")
	h.Set("Content-Type", "binary/octet-stream")
	for k, s := range v.Headers {
		h.Set(k, s)
	}
	for k, s := range v.User {
		h[strings.ToLower(metaPrefix)+k] = []string{string(s)} // clients take the name as it is written
	}
	if v.Redirect != "" {
		h.Set("X-Amz-Website-Redirect-Location", v.Redirect)
	}
	if n := len(v.Tags); n > 0 {
		h.Set("X-Amz-Tagging-Count", strconv.Itoa(n))
	}
	q.versionHeader(v)
	q.storedEncryptionHeader(v.Attr)
	if v.Mode != "" {
		h.Set("X-Amz-Object-Lock-Mode", v.Mode)
		h.Set("X-Amz-Object-Lock-Retain-Until-Date", v.Until.UTC().Format(objects.XMLTime))
	}
	if v.Hold {
		h.Set("X-Amz-Object-Lock-Legal-Hold", "ON")
	}
	if s := expiration(q.b.Bucket, v); s != "" && v.Latest {
		h.Set("X-Amz-Expiration", s)
	}
	if sum != nil && strings.EqualFold(q.r.Header.Get("X-Amz-Checksum-Mode"), "ENABLED") {
		h.Set(sumHeader(sum.Algorithm), sum.Value)
		h.Set("X-Amz-Checksum-Type", sum.Kind())
	}
	for _, name := range []string{"content-type", "content-language", "expires", "cache-control", "content-disposition", "content-encoding"} {
		if s := q.query.Get("response-" + name); s != "" {
			h.Set(name, s)
		}
	}
}
