package s3

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
	"pillarbox/objstore/s3/internal/swift"
)

// This file deletes objects and containers for Swift, singly and in bulk.

// deletion deletes paths and commits their volumes in batches.
type deletion struct {
	s        *swiftRequest
	unsynced map[objstore.VolumeID]bool
	synced   time.Time
	author   *caller // of the manifest that lists the paths, if one does
}

func (s *swiftRequest) newDeletion() *deletion {
	return &deletion{s, map[objstore.VolumeID]bool{}, time.Now(), nil}
}

func (d *deletion) sync() error {
	d.synced = time.Now()
	return d.s.syncVolumes(d.unsynced)
}

// remove deletes one object or container. Unlike S3, Swift reports a missing object.
func (d *deletion) remove(p swift.Path) error {
	h, err := d.s.container(d.s.at(p), false)
	if err != nil {
		return err
	}
	if p.Object == "" {
		return h.deleteBucket()
	}
	if err := mayRemove(h, p.Object); err != nil {
		return err
	}
	if d.author != nil {
		theirs, err := d.author.open(p.Container, false)
		if err == nil {
			err = mayRemove(theirs, p.Object)
		}
		if err != nil {
			return err
		}
	}
	done, err := h.remove(p.Object, "", conditions{size: -1, removing: true})
	if err == nil {
		d.unsynced[done.volume] = true
	}
	return err
}

// mayRemove fails unless a user sees an object and may delete it.
func mayRemove(h *handle, key string) error {
	if err := h.mayWrite("s3:DeleteObject", key, nil); err != nil {
		return err
	}
	_, err := h.lookup(key, "")
	return err
}

// removeAll fails as a whole only if it cannot commit.
func (d *deletion) removeAll(paths []swift.Path, result *swift.BulkResult) error {
	for _, p := range paths {
		// Sync reports lost changes only for one lease time, and needs the volume to exist.
		if p.Object == "" || time.Since(d.synced) > objstore.LeaseTime/4 {
			if err := d.sync(); err != nil {
				return err
			}
		}
		if err := d.s.ctx.Err(); err != nil {
			return err
		}
		switch err := d.remove(p); {
		case err == nil:
			result.Deleted++
		case hasCode(err, "NoSuchKey", "NoSuchBucket"):
			result.NotFound++
		default:
			status := swiftError(toError(err)).Status
			if status >= 500 {
				d.s.store.log.Error("a Swift delete failed", "id", d.s.id, "bucket", p.Container, "key", p.Object, "err", err)
			}
			result.Failures = append(result.Failures, swift.Failure{Path: p, Status: status})
		}
	}
	return d.sync()
}

func (s *swiftRequest) delete() error {
	if s.query.Has("multipart-manifest") && s.path.Object != "" {
		return s.deleteStatic()
	}
	d := s.newDeletion()
	if err := d.remove(s.path); err != nil {
		return err
	}
	if err := d.sync(); err != nil {
		return err
	}
	return s.done(http.StatusNoContent)
}

func (s *swiftRequest) bulkDelete() error {
	paths, err := swift.ParseBulkDelete(budget.Document(s.ctx, s.body()))
	if err = cmp.Or(err, budget.Reserve(s.ctx, len(paths)*entryMemory)); err != nil {
		return parseFailure(err)
	}
	var result swift.BulkResult
	if err := s.newDeletion().removeAll(paths, &result); err != nil {
		return err
	}
	return s.sendBulkResult(http.StatusOK, result)
}

func (s *swiftRequest) sendBulkResult(status int, result swift.BulkResult) error {
	body, err := result.Encode(s.format())
	if err != nil {
		return fmt.Errorf("encode the result of a delete: %w", err)
	}
	return s.sendDocument(status, s.format().ContentType(), body)
}

// deleteStatic serves multipart-manifest=delete. The object goes last, so that the
// client can repeat a request that failed.
func (s *swiftRequest) deleteStatic() error {
	h, v, err := s.object(s.at(s.path))
	if err == nil {
		err = h.mayWrite("s3:DeleteObject", v.key, nil)
	}
	if err != nil {
		return err
	}
	author, err := s.authorOf(&v.object)
	if err != nil {
		return err
	}
	if !isStatic(v) {
		return failWith("InvalidRequest", "The object is not a static large object.")
	}
	segments, err := s.segments(v)
	if err != nil {
		return err
	}
	paths := make([]swift.Path, len(segments))
	for i, segment := range segments {
		if paths[i], err = swift.ParsePath(segment.Name); err != nil || paths[i].Object == "" {
			return fmt.Errorf("segment %d of %s has no valid name: %w", i+1, s.path.Escaped(), objstore.Corrupt)
		}
	}
	var result swift.BulkResult
	d := s.newDeletion()
	d.author = &author
	if err = d.removeAll(paths, &result); err == nil && len(result.Failures) == 0 {
		err = s.newDeletion().removeAll([]swift.Path{s.path}, &result)
	}
	if err != nil {
		return err
	}
	status := http.StatusOK
	for _, f := range result.Failures { // the swift command reads only the status
		status = max(status, f.Status)
	}
	return s.sendBulkResult(status, result)
}
