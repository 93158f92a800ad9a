package swiftapi

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"pillarbox/objstore/s3/internal/swift"
	"pillarbox/objstore/s3/objects"
)

// This file lists Swift accounts and containers, and counts their contents.

// The number of keys that one request may read to count objects.
const (
	countPerContainer = 1000
	countPerAccount   = 10000
)

// tally is the size of a container or an account.
type tally struct {
	objects, bytes uint64
	estimated      bool
}

func (t tally) setHeaders(h http.Header, kind string) {
	h.Set("X-"+kind+"-Object-Count", strconv.FormatUint(t.objects, 10))
	h.Set("X-"+kind+"-Bytes-Used", strconv.FormatUint(t.bytes, 10))
	if t.estimated {
		h.Set("X-"+kind+"-Counts-Estimated", "true")
	}
}

// countObjects counts the bucket's objects if it has at most limit keys. Otherwise it
// estimates them from the volume's counters. It also returns how many keys it read.
func countObjects(h *objects.Handle, limit int) (t tally, read int, _ error) {
	if t.estimated = limit == 0; !t.estimated {
		w := &objects.Walker{Ctx: h.Ctx, Bucket: h.Bucket, Page: objects.Page{Max: limit}}
		for f := range w.Keys() {
			if t.estimated = read == limit; t.estimated {
				break
			}
			read++
			if v, err := h.LoadFound(h.Ctx, f); err == nil {
				t.objects, t.bytes = t.objects+1, t.bytes+v.Attr.Size
			} else if !objects.IsGone(err) {
				return t, read, err
			}
		}
		if w.Err != nil {
			return t, read, w.Err
		}
	}
	if t.estimated && h.Own && h.Store.VolumeUsage != nil {
		files, bytes, err := h.Store.VolumeUsage(h.Ctx, h.Dir.Volume())
		if err != nil {
			h.Store.Log.Debug("cannot read the usage of a container", "bucket", h.Name, "err", err)
		} else if files > 0 {
			t.objects, t.bytes = max(t.objects, files-1), max(t.bytes, bytes) // without the top directory
		}
	}
	return t, read, nil
}

// countContainer may answer a HEAD request with a recent count of many objects, because rclone sends one for each upload.
func countContainer(h *objects.Handle, limit int, mayBeOld bool) (tally, error) {
	const many = 100
	if c, found := h.RecentCount(); found && mayBeOld {
		return tally{c.Objects, c.Bytes, true}, nil
	}
	t, read, err := countObjects(h, limit)
	if err == nil && read > many {
		h.NoteCount(objects.Count{Objects: t.objects, Bytes: t.bytes})
	}
	return t, err
}

// swiftTimestamp formats the X-Timestamp header.
func swiftTimestamp(t time.Time) string { return fmt.Sprintf("%d.%05d", t.Unix(), t.Nanosecond()/1e4) }

// accountListing collects a page of containers, and the totals of all.
type accountListing struct {
	page       swift.Page
	entries    []swift.Entry
	total      tally
	containers int
	keysLeft   int
	lastGroup  string
}

func (l *accountListing) add(h *objects.Handle) error {
	h.Progress()
	var t tally
	read, err := 0, mayListAll(h)
	if err == nil {
		t, read, err = countObjects(h, min(l.keysLeft, countPerContainer))
	}
	if err != nil && !objects.HasCode(err, "AccessDenied") {
		return err
	}
	l.containers, l.keysLeft = l.containers+1, l.keysLeft-read
	l.total = tally{l.total.objects + t.objects, l.total.bytes + t.bytes, l.total.estimated || t.estimated}
	p := l.page
	if len(l.entries) == p.Limit || !strings.HasPrefix(h.Name, p.Prefix) || h.Name <= p.Marker || p.Ended(h.Name) {
		return nil
	}
	if group, ok := (objects.Page{Prefix: p.Prefix, Delimiter: p.Delimiter}).Group(h.Name); ok {
		if group != l.lastGroup {
			l.entries, l.lastGroup = append(l.entries, swift.NewSubdir(group)), group
		}
		return nil
	}
	meta, err := containerMetadata(h)
	if err != nil && !objects.IsGone(err) {
		return err
	}
	l.entries = append(l.entries, swift.Container{Name: h.Name, Count: t.objects, Bytes: t.bytes, LastModified: swift.ListingTime(containerModified(h, meta))})
	return objects.ReserveEntry(h.Ctx, h.Name)
}

func (s *request) getAccount() error {
	p, err := swift.ParsePage(s.query)
	if err != nil {
		return objects.FailWith("PreconditionFailed", badRequest(err).Message)
	}
	list := accountListing{page: p, keysLeft: countPerAccount, lastGroup: p.Marker}
	var failed error
	err = s.EachBucket("", "", func(h *objects.Handle) bool { failed = list.add(h); return failed == nil })
	if err = cmp.Or(err, failed); err != nil {
		return err
	}
	meta, err := s.Store.AccountMetadata(s.Ctx, s.User)
	if err != nil {
		return err
	}
	h := s.w.Header()
	meta.SetHeaders(h, "Account", true)
	list.total.setHeaders(h, "Account")
	h.Set("X-Account-Container-Count", strconv.Itoa(list.containers))
	h.Set("X-Timestamp", swiftTimestamp(s.User.Created))
	return s.sendListing("account", "AUTH_"+s.User.ID, list.entries)
}

func (s *request) sendListing(kind, name string, entries []swift.Entry) error {
	f := s.format()
	if s.r.Method == http.MethodHead || len(entries) == 0 && f == swift.Plain {
		return s.sendDocument(http.StatusNoContent, f.ContentType(), nil)
	}
	body, err := swift.Listing{XMLName: xml.Name{Local: kind}, Name: name, Entries: entries}.Encode(f)
	if err != nil {
		return fmt.Errorf("encode a listing: %w", err)
	}
	return s.sendDocument(http.StatusOK, f.ContentType(), body)
}

func (s *request) getContainer() error {
	p, err := swift.ParsePage(s.query)
	if err != nil {
		return objects.FailWith("PreconditionFailed", badRequest(err).Message)
	}
	c, err := s.container(s.at(s.Path), true)
	if err != nil {
		return err
	}
	var entries []swift.Entry
	if s.r.Method == http.MethodGet {
		if err := mayList(c, p); err != nil {
			return err
		}
		// "swift delete --all" asks for versions. Without versioning, the objects are all there is.
		if s.query.Has("versions") && c.Versioned() {
			return unsupported("Listing the versions of a versioned bucket")
		}
		if entries, err = containerPage(c, p); err != nil {
			return err
		}
	}
	// A policy may allow one prefix only. Its user learns nothing about the rest.
	err = mayListAll(c)
	if s.r.Method == http.MethodGet && objects.HasCode(err, "AccessDenied") {
		tally{estimated: true}.setHeaders(s.w.Header(), "Container")
		return s.sendListing("container", s.Path.Container, entries)
	}
	if err != nil {
		return err
	}
	limit := countPerContainer
	if p.Prefix != "" || p.Marker != "" {
		limit = 0
	}
	t, err := countContainer(c, limit, s.r.Method == http.MethodHead)
	if err != nil {
		return err
	}
	meta, err := containerMetadata(c)
	if err != nil {
		return err
	}
	h := s.w.Header()
	meta.SetHeaders(h, "Container", c.IsOwner())
	t.setHeaders(h, "Container")
	for name, acl := range map[string]objects.ContainerACL{"X-Container-Read": c.Rec.Readers, "X-Container-Write": c.Rec.Writers} {
		if acl.Text != "" && c.IsOwner() {
			h.Set(name, acl.Text)
		}
	}
	h.Set("Last-Modified", containerModified(c, meta).Format(http.TimeFormat))
	h.Set("X-Timestamp", swiftTimestamp(c.Rec.Created))
	return s.sendListing("container", s.Path.Container, entries)
}

// containerPage returns a page of the bucket. Clients take a short page for the last one.
func containerPage(h *objects.Handle, p swift.Page) (entries []swift.Entry, _ error) {
	groups := objects.Page{Prefix: p.Prefix, Delimiter: p.Delimiter, Max: min(p.Limit, objects.MaxKeys)}
	w := &objects.Walker{Ctx: h.Ctx, Bucket: h.Bucket, Prefix: p.Prefix, After: p.Marker, Page: groups, Hashes: true}
	if group, ok := groups.Group(p.Marker); ok && group == p.Marker && strings.HasPrefix(group, p.Prefix) {
		w.Skip = group
	}
	full := func(key string) bool { return len(entries) == p.Limit || p.Ended(key) }
	var failed error
	_, err := w.List(full, func(name string, v *objects.Version) {
		switch {
		case p.NoSubdirs && (name == p.Prefix || name <= p.Marker) || failed != nil:
			return
		case v != nil:
		case !p.NoSubdirs:
			entries = append(entries, swift.NewSubdir(name))
			return
		default: // a path listing has a subdirectory only if it is an object
			if v, failed = h.Current(h.Ctx, name); v == nil {
				return
			}
		}
		o := swift.Object{
			Name: name, Hash: swiftETag(v.KnownETag()), Bytes: v.Attr.Size, LastModified: swift.ListingTime(v.Modified()),
			ContentType: contentType(v),
		}
		if isStatic(v) {
			o.SLOETag, o.Hash = `"`+o.Hash+`"`, cmp.Or(v.ManifestMD5, o.Hash)
		}
		entries = append(entries, o)
	})
	return entries, cmp.Or(err, failed)
}
