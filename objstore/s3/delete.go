package s3

import (
	"context"
	"encoding/xml"
	"errors"
	"net/http"
	"strconv"
	"time"

	"pillarbox/objstore"
)

// deleteObject removes an object, or a version of one.
func (q *request) deleteObject() error {
	cond, err := deleteConditions(q.r.Header.Get("If-Match"), q.r.Header.Get("X-Amz-If-Match-Last-Modified-Time"), q.r.Header.Get("X-Amz-If-Match-Size"))
	if err != nil {
		return err
	}
	d, err := q.b.remove(q.key, q.query.Get("versionId"), cond)
	if err != nil {
		return err
	}
	if err := q.b.ns.Sync(q.ctx, objstore.VolumeRoot(d.volume)); err != nil {
		return err
	}
	h := q.w.Header()
	if d.marker {
		h.Set("X-Amz-Delete-Marker", "true")
	}
	if d.version != "" {
		h.Set("X-Amz-Version-Id", d.version)
	}
	return q.done(http.StatusNoContent)
}

func deleteConditions(match, modified, size string) (c conditions, err error) {
	c = conditions{match: match, size: -1, removing: true}
	if size != "" {
		if c.size, err = strconv.ParseInt(size, 10, 64); err != nil || c.size < 0 {
			return c, failWith("InvalidArgument", "The size is malformed.")
		}
	}
	if modified != "" {
		if c.modified, err = http.ParseTime(modified); err != nil {
			if c.modified, err = time.Parse(time.RFC3339, modified); err != nil {
				return c, failWith("InvalidArgument", "The time is malformed.")
			}
		}
	}
	return c, nil
}

// deleted says what a removal did.
type deleted struct {
	marker  bool              // a delete marker was made, or removed
	version string            // the marker's, or the one removed
	volume  objstore.VolumeID // must be synced before the response
}

// remove removes a key's object, or puts a delete marker, or removes a version.
func (h *handle) remove(key, id string, cond conditions) (d deleted, err error) {
	action := "s3:DeleteObject"
	if id != "" {
		action = "s3:DeleteObjectVersion"
	}
	if err := h.mayWrite(action, key, nil); err != nil {
		return d, err
	}
	if !h.versioned() {
		return h.removeUnversioned(key, id, cond)
	}
	err = h.withKey(h.ctx, key, func(ctx context.Context) (err error) {
		if id != "" {
			d, err = h.removeByID(ctx, key, id, cond)
		} else {
			d, err = h.addMarker(ctx, key, cond)
		}
		return err
	})
	d.volume = h.dir.Volume()
	return d, err
}

// removeByID removes one version. The caller holds the key's lock.
func (h *handle) removeByID(ctx context.Context, key, id string, cond conditions) (deleted, error) {
	d := deleted{version: id}
	all, err := h.readHistory(ctx, key)
	if err != nil {
		return d, err
	}
	v := all.byID(id)
	if err := cond.check(h.bucket, ctx, v); err != nil || v == nil {
		return d, err
	}
	if err := h.mayDestroy(v); err != nil {
		return d, err
	}
	d.marker = v.Marker
	return d, h.removeVersion(ctx, v)
}

// addMarker hides a key behind a delete marker. The caller holds the key's lock.
func (h *handle) addMarker(ctx context.Context, key string, cond conditions) (deleted, error) {
	if cond.match != "" { // a conditional delete of a key without versions adds no marker
		if all, err := h.readHistory(ctx, key); err != nil || all.newest() == nil {
			return deleted{}, err
		}
	}
	m, err := h.mark(ctx, key, h.user.idOrEmpty(), func(newest *version) error { return cond.check(h.bucket, ctx, newest) })
	if err != nil {
		return deleted{}, err
	}
	return deleted{marker: true, version: m.id()}, nil
}

func (h *handle) removeUnversioned(key, id string, cond conditions) (deleted, error) {
	b, ctx := h.bucket, h.ctx
	d := deleted{volume: b.dir.Volume()}
	err := b.retry(key, func() error {
		v, err := b.current(ctx, key)
		if err != nil {
			return err
		}
		if id != "" && (v == nil || v.id() != id) {
			v, d.version = nil, id
		}
		if err := cond.check(b, ctx, v); err != nil || v == nil {
			return err
		}
		if err := h.mayDestroy(v); err != nil {
			return err
		}
		d.volume = v.dir.Volume()
		return b.removeOnly(ctx, v)
	})
	return d, err
}

// removeOnly takes the key's name from an object.
func (b *bucket) removeOnly(ctx context.Context, v *version) error {
	if v.attr.IsDir() {
		parts, _, _ := nicePath(v.key)
		err := b.ns.SetXattr(ctx, objstore.SetXattr{Ino: v.attr.Ino, Name: implicitAttr, Value: []byte{1}})
		if err == nil {
			err = b.ns.RemoveXattr(ctx, objstore.RemoveXattr{Ino: v.attr.Ino, Name: objectAttr})
		}
		if err != nil && !errors.Is(err, objstore.NoAttr) && !isGone(err) {
			return err
		}
		b.prune(ctx, parts)
		return nil
	}
	err := b.ns.Remove(ctx, objstore.Remove{Parent: v.dir, Name: v.name, Only: v.attr.Ino})
	if err != nil && !isGone(err) {
		return err
	}
	b.prune(ctx, dirsOf(v.key, v.place))
	return nil
}

type deleteXML struct {
	XMLName xml.Name `xml:"Delete"`
	Quiet   bool
	Objects []struct {
		Key              string
		VersionId        string
		ETag             string
		LastModifiedTime string
		Size             string
	} `xml:"Object"`
}

type deletedXML struct {
	Key                   string
	VersionId             string `xml:",omitempty"`
	DeleteMarker          bool   `xml:",omitempty"`
	DeleteMarkerVersionId string `xml:",omitempty"`
}

type deleteErrorXML struct {
	Key       string
	VersionId string `xml:",omitempty"`
	Code      string
	Message   string
}

type deleteResultXML struct {
	XMLName xml.Name         `xml:"DeleteResult"`
	Xmlns   string           `xml:"xmlns,attr"`
	Deleted []deletedXML     `xml:"Deleted"`
	Errors  []deleteErrorXML `xml:"Error"`
}

const maxDelete = 1000

func (q *request) deleteObjects() error {
	if err := q.b.mayDeleteSome(); err != nil {
		return err
	}
	var doc deleteXML
	if err := q.parseXML(&doc); err != nil {
		return err
	}
	if len(doc.Objects) == 0 || len(doc.Objects) > maxDelete {
		return fail("MalformedXML")
	}
	out := deleteResultXML{Xmlns: xmlns}
	unsynced, synced := map[objstore.VolumeID]bool{}, time.Now()
	for _, o := range doc.Objects {
		// Sync reports lost changes only for one lease time.
		if time.Since(synced) > objstore.LeaseTime/4 {
			if err := q.b.syncVolumes(unsynced); err != nil {
				return err
			}
			synced = time.Now()
		}
		cond, err := deleteConditions(o.ETag, o.LastModifiedTime, o.Size)
		var d deleted
		switch {
		case err != nil:
		case o.Key == "" || len(o.Key) > maxKey:
			err = fail("KeyTooLongError")
		default:
			d, err = q.b.remove(o.Key, o.VersionId, cond)
		}
		if err != nil {
			e := toError(err)
			out.Errors = append(out.Errors, deleteErrorXML{o.Key, o.VersionId, e.Code, e.Message})
			continue
		}
		unsynced[d.volume] = true
		if doc.Quiet {
			continue
		}
		x := deletedXML{Key: o.Key, VersionId: o.VersionId, DeleteMarker: d.marker}
		if d.marker {
			x.DeleteMarkerVersionId = d.version
		}
		out.Deleted = append(out.Deleted, x)
	}
	if err := q.b.syncVolumes(unsynced); err != nil {
		return err
	}
	return q.answerXML(http.StatusOK, &out)
}

// syncVolumes commits the changes to a set of volumes and empties the set.
func (c caller) syncVolumes(set map[objstore.VolumeID]bool) error {
	for vol := range set {
		if err := c.store.ns.Sync(c.ctx, objstore.VolumeRoot(vol)); err != nil {
			return err
		}
	}
	clear(set)
	return nil
}
