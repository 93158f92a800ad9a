package s3

import (
	"encoding/xml"
	"net/http"
	"strconv"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/objects"
)

// deleteObject removes an object, or a version of one.
func (q *request) deleteObject() error {
	cond, err := deleteConditions(q.r.Header.Get("If-Match"), q.r.Header.Get("X-Amz-If-Match-Last-Modified-Time"), q.r.Header.Get("X-Amz-If-Match-Size"))
	if err != nil {
		return err
	}
	d, err := q.b.RemoveDurably(q.key, q.query.Get("versionId"), cond)
	if err != nil {
		return err
	}
	h := q.w.Header()
	if d.Marker {
		h.Set("X-Amz-Delete-Marker", "true")
	}
	if d.Version != "" {
		h.Set("X-Amz-Version-Id", d.Version)
	}
	return q.done(http.StatusNoContent)
}

func deleteConditions(match, modified, size string) (c objects.Conditions, err error) {
	c = objects.Conditions{Match: match, Size: -1, Removing: true}
	if size != "" {
		if c.Size, err = strconv.ParseInt(size, 10, 64); err != nil || c.Size < 0 {
			return c, objects.FailWith("InvalidArgument", "The size is malformed.")
		}
	}
	if modified != "" {
		if c.Modified, err = http.ParseTime(modified); err != nil {
			if c.Modified, err = time.Parse(time.RFC3339, modified); err != nil {
				return c, objects.FailWith("InvalidArgument", "The time is malformed.")
			}
		}
	}
	return c, nil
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
	if err := q.b.MayDeleteSome(); err != nil {
		return err
	}
	var doc deleteXML
	if err := q.parseXML(&doc); err != nil {
		return err
	}
	if len(doc.Objects) == 0 || len(doc.Objects) > maxDelete {
		return objects.Fail("MalformedXML")
	}
	out := deleteResultXML{Xmlns: xmlns}
	unsynced, synced := map[objstore.VolumeID]bool{}, time.Now()
	for _, o := range doc.Objects {
		// Sync reports lost changes only for one lease time.
		if time.Since(synced) > objstore.LeaseTime/4 {
			if err := q.b.SyncVolumes(unsynced); err != nil {
				return err
			}
			synced = time.Now()
		}
		cond, err := deleteConditions(o.ETag, o.LastModifiedTime, o.Size)
		var d objects.Deleted
		switch {
		case err != nil:
		case o.Key == "" || len(o.Key) > objects.MaxKey:
			err = objects.Fail("KeyTooLongError")
		default:
			d, err = q.b.Remove(o.Key, o.VersionId, cond)
		}
		if err != nil {
			e := objects.ToError(err)
			out.Errors = append(out.Errors, deleteErrorXML{o.Key, o.VersionId, e.Code, e.Message})
			continue
		}
		unsynced[d.Volume] = true
		if doc.Quiet {
			continue
		}
		x := deletedXML{Key: o.Key, VersionId: o.VersionId, DeleteMarker: d.Marker}
		if d.Marker {
			x.DeleteMarkerVersionId = d.Version
		}
		out.Deleted = append(out.Deleted, x)
	}
	if err := q.b.SyncVolumes(unsynced); err != nil {
		return err
	}
	return q.answerXML(http.StatusOK, &out)
}
