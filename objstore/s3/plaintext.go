package s3

import (
	"context"
	"errors"
	"slices"

	"pillarbox/objstore"
)

// ExtentReader is the part of an objstore.Store that tells how a file is stored.
type ExtentReader interface {
	Extents(ctx context.Context, ino objstore.Ino, off, n uint64) ([]objstore.Extent, error)
}

// examinedSize is the largest object whose extents are read for a response header.
const examinedSize = 4 * objstore.ChunkSize

// storedEncryptionHeader is encryptionHeader for an object whose bytes may be older than its volume's key.
func (q *request) storedEncryptionHeader(a objstore.Attr) {
	q.encryptionHeader(a.Ino)
	if q.w.Header().Get(sseHeader) != "" && a.Size > 0 && !q.isConverted(a) {
		q.w.Header().Del(sseHeader)
	}
}

// isConverted reports whether a file in a volume with a key is known to have no unencrypted bytes.
func (q *request) isConverted(a objstore.Attr) bool {
	if reader := q.g.opt.Extents; reader != nil && a.Size <= examinedSize {
		extents, err := reader.Extents(q.ctx, a.Ino, 0, a.Size)
		return err == nil && !slices.ContainsFunc(extents, objstore.Extent.IsPlaintext)
	}
	_, err := q.g.ns.GetXattr(q.ctx, objstore.VolumeRoot(a.Ino.Volume()), objstore.PlaintextAttr)
	return errors.Is(err, objstore.NoAttr)
}
