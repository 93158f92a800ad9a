package swiftapi

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
	"pillarbox/objstore/s3/internal/swift"
	"pillarbox/objstore/s3/objects"
)

// This file deletes objects and containers for Swift, singly and in bulk.

// deletion deletes paths and commits their volumes in batches.
type deletion struct {
	s        *request
	unsynced map[objstore.VolumeID]bool
	synced   time.Time
	author   *objects.Caller // of the manifest that lists the paths, if one does
}

func (s *request) newDeletion() *deletion {
	return &deletion{s, map[objstore.VolumeID]bool{}, time.Now(), nil}
}

func (d *deletion) sync() error {
	d.synced = time.Now()
	return d.s.SyncVolumes(d.unsynced)
}

// remove deletes one object or container. Unlike S3, Swift reports a missing object.
func (d *deletion) remove(p swift.Path) error {
	h, err := d.s.container(d.s.at(p), false)
	if err != nil {
		return err
	}
	if p.Object == "" {
		return h.DeleteBucket()
	}
	if err := mayRemove(h, p.Object); err != nil {
		return err
	}
	if d.author != nil {
		theirs, err := d.author.Open(p.Container, false)
		if err == nil {
			err = mayRemove(theirs, p.Object)
		}
		if err != nil {
			return err
		}
	}
	done, err := h.Remove(p.Object, "", objects.Conditions{Size: -1, Removing: true})
	if err == nil {
		d.unsynced[done.Volume] = true
	}
	return err
}

// mayRemove fails unless a user sees an object and may delete it.
func mayRemove(h *objects.Handle, key string) error {
	if err := h.MayWrite("s3:DeleteObject", key, nil); err != nil {
		return err
	}
	_, err := h.Lookup(key, "")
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
		if err := d.s.Ctx.Err(); err != nil {
			return err
		}
		switch err := d.remove(p); {
		case err == nil:
			result.Deleted++
		case objects.HasCode(err, "NoSuchKey", "NoSuchBucket"):
			result.NotFound++
		default:
			status := Translate(objects.ToError(err)).Status
			if status >= 500 {
				d.s.Store.Log.Error("a Swift delete failed", "id", d.s.id, "bucket", p.Container, "key", p.Object, "err", err)
			}
			result.Failures = append(result.Failures, swift.Failure{Path: p, Status: status})
		}
	}
	return d.sync()
}

func (s *request) delete() error {
	if s.query.Has("multipart-manifest") && s.Path.Object != "" {
		return s.deleteStatic()
	}
	removed, err := s.removeOrdinary()
	if err != nil {
		return err
	}
	if !removed {
		d := s.newDeletion()
		if err := d.remove(s.Path); err != nil {
			return err
		}
		if err := d.sync(); err != nil {
			return err
		}
	}
	return s.done(http.StatusNoContent)
}

func (s *request) removeOrdinary() (bool, error) {
	if s.Path.Object == "" {
		return false, nil
	}
	h, err := s.container(s.at(s.Path), false)
	if err != nil {
		return false, err
	}
	return h.RemoveOrdinary(s.Path.Object)
}

func (s *request) bulkDelete() error {
	paths, err := swift.ParseBulkDelete(budget.Document(s.Ctx, s.body()))
	if err = cmp.Or(err, budget.Reserve(s.Ctx, len(paths)*objects.EntryMemory)); err != nil {
		return parseFailure(err)
	}
	var result swift.BulkResult
	if err := s.newDeletion().removeAll(paths, &result); err != nil {
		return err
	}
	return s.sendBulkResult(http.StatusOK, result)
}

func (s *request) sendBulkResult(status int, result swift.BulkResult) error {
	body, err := result.Encode(s.format())
	if err != nil {
		return fmt.Errorf("encode the result of a delete: %w", err)
	}
	return s.sendDocument(status, s.format().ContentType(), body)
}

// deleteStatic serves multipart-manifest=delete. The object goes last, so that the
// client can repeat a request that failed.
func (s *request) deleteStatic() error {
	h, v, err := s.object(s.at(s.Path))
	if err == nil {
		err = h.MayWrite("s3:DeleteObject", v.Key, nil)
	}
	if err != nil {
		return err
	}
	author, err := s.authorOf(&v.Object)
	if err != nil {
		return err
	}
	if !isStatic(v) {
		return objects.FailWith("InvalidRequest", "The object is not a static large object.")
	}
	segments, err := s.segments(v)
	if err != nil {
		return err
	}
	paths := make([]swift.Path, len(segments))
	for i, segment := range segments {
		if paths[i], err = swift.ParsePath(segment.Name); err != nil || paths[i].Object == "" {
			return fmt.Errorf("segment %d of %s has no valid name: %w", i+1, s.Path.Escaped(), objstore.Corrupt)
		}
	}
	var result swift.BulkResult
	d := s.newDeletion()
	d.author = &author
	if err = d.removeAll(paths, &result); err == nil && len(result.Failures) == 0 {
		err = s.newDeletion().removeAll([]swift.Path{s.Path}, &result)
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
