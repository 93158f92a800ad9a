package s3

import (
	"io"
	"net/http"
)

// writer stores the object of one key. Only a caller who may do so gets one.
type writer struct {
	*handle
	key string
}

// startWrite authorises an upload. extra has more values for policy conditions.
func (h *handle) startWrite(key string, extra map[string][]string) (*writer, error) {
	if err := h.mayWrite("s3:PutObject", key, extra); err != nil {
		return nil, err
	}
	return &writer{h, key}, nil
}

// newRecord returns the record of a private object, with the bucket's default retention.
func (w *writer) newRecord() *object {
	o := &object{Headers: map[string]string{}, Owner: w.rec.Owner, Bucket: w.dir, Foreign: w.right == rightWrite && !w.isOwner()}
	if w.rec.Ownership != ownerEnforced {
		// In Swift, an object belongs to the container's owner.
		if !w.isOwner() && !w.containerAllows("s3:PutObject") {
			o.Owner, o.OwnerSerial = w.user.idOrEmpty(), serialOf(w.user)
		}
		o.Grants = privateACL(o.Owner)
	}
	if l := w.rec.Lock; l != nil && l.Mode != "" {
		o.Mode, o.Until = l.Mode, w.now.AddDate(l.Years, 0, l.Days)
	}
	return o
}

// replaced returns the key's object for a change of its metadata. That needs the permission to read
// it, or a container's write ACL.
func (w *writer) replaced() (*version, error) {
	if !w.containerAllows("s3:PutObject") {
		return w.readable("s3:GetObject", w.key, "")
	}
	v, err := w.lookup(w.key, "")
	if err == nil {
		_, err = w.etag(w.ctx, v)
	}
	return v, err
}

func privateACL(owner string) []grant { return []grant{{User: owner, Permission: permFullControl}} }

// payload is the data of an upload.
type payload struct {
	io.Reader
	size int64 // -1: unknown
	// verify checks the complete data, whose MD5 is in the record.
	verify func(*object) error
}

func emptyPayload() payload {
	return payload{Reader: http.NoBody, verify: func(*object) error { return nil }}
}

// requireLength refuses a request that has neither a length nor chunked encoding. net/http gives it
// an empty body, which would replace the object.
func requireLength(r *http.Request) error {
	if r.ContentLength == 0 && r.Header.Get("Content-Length") == "" && (r.Body == http.NoBody || r.ProtoMajor > 1) {
		return fail("MissingContentLength")
	}
	return nil
}
