package s3

import (
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
)

// theVersion is the version that a request means.
func (q *request) theVersion() (*version, error) { return q.b.lookup(q.key, q.query.Get("versionId")) }

// lookup finds a version, or the latest one if id is empty. The caller must still authorise its use.
func (h *handle) lookup(key, id string) (*version, error) {
	var v *version
	var err error
	if id != "" {
		v, err = h.byID(h.ctx, key, id)
	} else {
		v, err = h.latest(h.ctx, key)
	}
	if err != nil {
		return nil, err
	}
	code := "NoSuchKey"
	if id != "" {
		code = "NoSuchVersion"
	}
	if v == nil {
		err := h.missing(key, code)
		err.Headers = map[string]string{"X-Amz-Delete-Marker": "false"}
		return nil, err
	}
	if !v.Marker {
		return v, nil
	}
	e := fail(code)
	if id != "" {
		e = fail("MethodNotAllowed")
	}
	e.Headers = map[string]string{"X-Amz-Delete-Marker": "true", "X-Amz-Version-Id": v.id()}
	if id != "" {
		e.Headers["Last-Modified"] = v.httpTime()
	}
	return nil, e
}

// getObject serves GET and HEAD.
func (q *request) getObject() error { return sendCurrent(q.w, q.sendObject) }

// sendCurrent runs send again if the version it found is removed before the
// response begins, because another version may have replaced it.
func sendCurrent(w *recorder, send func() error) error {
	h := w.Header()
	initial := h.Clone()
	for try := 0; ; try++ {
		err := send()
		if err == nil || w.status != 0 {
			return err
		}
		clear(h) // the object's headers would garble an error message
		maps.Copy(h, initial)
		if !isGone(err) || try == maxTries {
			return err
		}
	}
}

// sendData sends the status with the first bytes, so that an earlier failure still gets an error response.
func sendData(c caller, w *recorder, status int, data pieces) error {
	for _, p := range data {
		err := p.read(c.ctx, c.store.ns, func(b []byte) error {
			if w.status == 0 {
				w.WriteHeader(status)
			}
			c.progress()
			_, err := w.Write(b)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// readable returns a version with its ETag computed, if the caller may apply a reading action to it.
func (h *handle) readable(action, key, id string) (*version, error) {
	v, err := h.lookup(key, id)
	if err != nil {
		return nil, err
	}
	if err := h.mayObject(action, v, permRead); err != nil {
		return nil, err
	}
	_, err = h.etag(h.ctx, v)
	return v, err
}

func (q *request) sendObject() error {
	v, err := q.b.readable(versionAction(q, "s3:GetObject"), q.key, q.query.Get("versionId"))
	if err != nil {
		return err
	}
	etag := v.etagOrEmpty()
	if err := readConditions(q.r.Header, v, etag, "", false); err != nil {
		return err
	}
	q.size = int64(v.attr.Size)
	off, n, partial := uint64(0), v.attr.Size, false
	sum := v.Sum
	if s := q.query.Get("partNumber"); s != "" {
		if off, n, sum, err = v.partRange(s); err != nil {
			return err
		}
		if len(v.Parts) > 0 {
			q.w.Header().Set("X-Amz-Mp-Parts-Count", strconv.Itoa(len(v.Parts)))
		}
		partial = true
	} else if s := q.r.Header.Get("Range"); s != "" {
		var ok bool
		if off, n, ok, err = parseRange(s, v.attr.Size); err != nil {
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
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", off, off+n-1, v.attr.Size))
		if n == 0 {
			h.Del("Content-Range")
		}
	}
	if q.r.Method == http.MethodHead || n == 0 || v.attr.IsDir() {
		q.w.WriteHeader(status)
		return nil
	}
	return sendData(q.b.caller, q.w, status, pieces{v.whole()}.slice(off, n))
}

// objectHeaders tells about an object.
func (q *request) objectHeaders(v *version, etag string, sum *checksum) {
	h := q.w.Header()
	h.Set("ETag", `"`+etag+`"`)
	h.Set("Last-Modified", v.httpTime())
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
	q.encryptionHeader(v.attr.Ino)
	if v.Mode != "" {
		h.Set("X-Amz-Object-Lock-Mode", v.Mode)
		h.Set("X-Amz-Object-Lock-Retain-Until-Date", v.Until.UTC().Format(xmlTime))
	}
	if v.Hold {
		h.Set("X-Amz-Object-Lock-Legal-Hold", "ON")
	}
	if s := expiration(q.b.bucket, v); s != "" && v.latest {
		h.Set("X-Amz-Expiration", s)
	}
	if sum != nil && strings.EqualFold(q.r.Header.Get("X-Amz-Checksum-Mode"), "ENABLED") {
		h.Set(sumHeader(sum.Algorithm), sum.Value)
		h.Set("X-Amz-Checksum-Type", sum.kind())
	}
	for _, name := range []string{"content-type", "content-language", "expires", "cache-control", "content-disposition", "content-encoding"} {
		if s := q.query.Get("response-" + name); s != "" {
			h.Set(name, s)
		}
	}
}

// parseRange reads a Range header; ok is false if it is to be passed over.
func parseRange(s string, size uint64) (off, n uint64, ok bool, err error) {
	spec, isBytes := strings.CutPrefix(s, "bytes=")
	from, to, dash := strings.Cut(strings.TrimSpace(spec), "-")
	if !isBytes || !dash || strings.Contains(spec, ",") {
		return 0, size, false, nil
	}
	bad := func() (uint64, uint64, bool, error) {
		e := fail("InvalidRange")
		e.Headers = map[string]string{"Content-Range": fmt.Sprintf("bytes */%d", size)}
		return 0, 0, false, e
	}
	if from == "" {
		n, err := strconv.ParseUint(to, 10, 63)
		if err != nil {
			return 0, size, false, nil
		}
		if n == 0 || size == 0 {
			return bad()
		}
		n = min(n, size)
		return size - n, n, true, nil
	}
	if off, err = strconv.ParseUint(from, 10, 63); err != nil {
		return 0, size, false, nil
	}
	end := size - 1
	if to != "" {
		last, err := strconv.ParseUint(to, 10, 63)
		if err != nil || last < off {
			return 0, size, false, nil
		}
		end = min(end, last)
	}
	if size == 0 || off >= size {
		return bad()
	}
	return off, end - off + 1, true, nil
}

// partRange is where a part of a multipart object lies, and its checksum.
func (v *version) partRange(s string) (off, n uint64, sum *checksum, err error) {
	number, err := strconv.Atoi(s)
	if err != nil || number < 1 || number > maxParts {
		return 0, 0, nil, failWith("InvalidArgument", "Part number must be an integer between 1 and 10000.")
	}
	if len(v.Parts) == 0 && number == 1 {
		return 0, v.attr.Size, v.Sum, nil
	}
	for _, p := range v.Parts {
		if p.Number == number {
			if v.Sum != nil && p.Sum != "" {
				sum = &checksum{v.Sum.Algorithm, p.Sum, v.Sum.Composite}
			}
			return off, p.Size, sum, nil
		}
		off += p.Size
	}
	return 0, 0, nil, fail("InvalidPart")
}
