package objects

import (
	"io"
	"net/http"
)

const (
	maxObject   = 5 << 40 // bytes
	MaxPut      = 5 << 30 // bytes in one request
	MaxMetadata = 16 << 10
)

// Writer stores the object of one key. Only a caller who may do so gets one.
type Writer struct {
	*Handle
	Key string

	keyChecked bool
}

// StartWrite authorises an upload. extra has more values for policy conditions.
func (h *Handle) StartWrite(key string, extra map[string][]string) (*Writer, error) {
	w, err := h.StartPut(key, extra)
	if err == nil {
		err = w.checkKey()
	}
	if err != nil {
		return nil, err
	}
	return w, nil
}

// StartPut is StartWrite for a caller who goes on to Write. It reads nothing from the store: Write checks the key.
func (h *Handle) StartPut(key string, extra map[string][]string) (*Writer, error) {
	if err := h.MayWrite("s3:PutObject", key, extra); err != nil {
		return nil, err
	}
	return &Writer{Handle: h, Key: key}, nil
}

// checkKey refuses a key that belongs to a mailbox, unless it has accepted the key before.
func (w *Writer) checkKey() error {
	if w.keyChecked {
		return nil
	}
	err := w.checkUpload(w.Ctx, w.Key)
	w.keyChecked = err == nil
	return err
}

// Begin is Bucket.Begin for the writer's key.
func (w *Writer) Begin(algorithm string) (*Pending, error) {
	if err := w.checkKey(); err != nil {
		return nil, err
	}
	return w.Bucket.Begin(w.Ctx, w.Key, algorithm)
}

// NewRecord returns the record of a private object, with the bucket's default retention.
func (w *Writer) NewRecord() *Object {
	o := &Object{Headers: map[string]string{}, Owner: w.Rec.Owner, Bucket: w.Dir, Foreign: w.Right == RightWrite && !w.IsOwner()}
	if w.Rec.Ownership != OwnerEnforced {
		// In Swift, an object belongs to the container's owner.
		if !w.IsOwner() && !w.containerAllows("s3:PutObject") {
			o.Owner, o.OwnerSerial = w.User.IDOrEmpty(), SerialOf(w.User)
		}
		o.Grants = PrivateACL(o.Owner)
	}
	if l := w.Rec.Lock; l != nil && l.Mode != "" {
		o.Mode, o.Until = l.Mode, w.Now.AddDate(l.Years, 0, l.Days)
	}
	return o
}

// Replaced returns the key's object for a change of its metadata. That needs the permission to read
// it, or a container's write ACL.
func (w *Writer) Replaced() (*Version, error) {
	if !w.containerAllows("s3:PutObject") {
		return w.Readable("s3:GetObject", w.Key, "")
	}
	v, err := w.Lookup(w.Key, "")
	if err == nil {
		_, err = w.ETag(w.Ctx, v)
	}
	return v, err
}

func PrivateACL(owner string) []Grant { return []Grant{{User: owner, Permission: PermFullControl}} }

// Payload is the data of an upload.
type Payload struct {
	io.Reader
	Size int64 // -1: unknown
	// Verify checks the complete data, whose MD5 is in the record.
	Verify func(*Object) error
}

func EmptyPayload() Payload {
	return Payload{Reader: http.NoBody, Verify: func(*Object) error { return nil }}
}
