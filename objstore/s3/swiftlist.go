package s3

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"pillarbox/objstore/s3/internal/swift"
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
func countObjects(h *handle, limit int) (t tally, read int, _ error) {
	if t.estimated = limit == 0; !t.estimated {
		w := &walker{ctx: h.ctx, b: h.bucket, page: page{max: limit}}
		for f := range w.keys() {
			if t.estimated = read == limit; t.estimated {
				break
			}
			read++
			if v, err := h.loadFound(h.ctx, f); err == nil {
				t.objects, t.bytes = t.objects+1, t.bytes+v.attr.Size
			} else if !isGone(err) {
				return t, read, err
			}
		}
		if w.err != nil {
			return t, read, w.err
		}
	}
	if t.estimated && h.own && h.store.volumeUsage != nil {
		files, bytes, err := h.store.volumeUsage(h.ctx, h.dir.Volume())
		if err != nil { // as from an OSD of the first release
			h.store.log.Debug("cannot read the usage of a container", "bucket", h.name, "err", err)
		} else if files > 0 {
			t.objects, t.bytes = max(t.objects, files-1), max(t.bytes, bytes) // without the top directory
		}
	}
	return t, read, nil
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

func (l *accountListing) add(h *handle) error {
	h.progress()
	var t tally
	read, err := 0, mayListAll(h)
	if err == nil {
		t, read, err = countObjects(h, min(l.keysLeft, countPerContainer))
	}
	if err != nil && !hasCode(err, "AccessDenied") {
		return err
	}
	l.containers, l.keysLeft = l.containers+1, l.keysLeft-read
	l.total = tally{l.total.objects + t.objects, l.total.bytes + t.bytes, l.total.estimated || t.estimated}
	p := l.page
	if len(l.entries) == p.Limit || !strings.HasPrefix(h.name, p.Prefix) || h.name <= p.Marker || p.Ended(h.name) {
		return nil
	}
	if group, ok := (page{prefix: p.Prefix, delimiter: p.Delimiter}).group(h.name); ok {
		if group != l.lastGroup {
			l.entries, l.lastGroup = append(l.entries, swift.NewSubdir(group)), group
		}
		return nil
	}
	meta, err := containerMetadata(h)
	if err != nil && !isGone(err) {
		return err
	}
	l.entries = append(l.entries, swift.Container{Name: h.name, Count: t.objects, Bytes: t.bytes, LastModified: swift.ListingTime(containerModified(h, meta))})
	return reserveEntry(h.ctx, h.name)
}

func (s *swiftRequest) getAccount() error {
	p, err := swift.ParsePage(s.query)
	if err != nil {
		return failWith("PreconditionFailed", badRequest(err).Message)
	}
	list := accountListing{page: p, keysLeft: countPerAccount, lastGroup: p.Marker}
	var failed error
	err = s.eachBucket("", "", func(h *handle) bool { failed = list.add(h); return failed == nil })
	if err = cmp.Or(err, failed); err != nil {
		return err
	}
	meta, err := s.store.accountMetadata(s.ctx, s.user)
	if err != nil {
		return err
	}
	h := s.w.Header()
	meta.setHeaders(h, "Account", true)
	list.total.setHeaders(h, "Account")
	h.Set("X-Account-Container-Count", strconv.Itoa(list.containers))
	h.Set("X-Timestamp", swiftTimestamp(s.user.Created))
	return s.sendListing("account", "AUTH_"+s.user.ID, list.entries)
}

func (s *swiftRequest) sendListing(kind, name string, entries []swift.Entry) error {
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

func (s *swiftRequest) getContainer() error {
	p, err := swift.ParsePage(s.query)
	if err != nil {
		return failWith("PreconditionFailed", badRequest(err).Message)
	}
	c, err := s.container(s.at(s.path), true)
	if err != nil {
		return err
	}
	var entries []swift.Entry
	if s.r.Method == http.MethodGet {
		if err := mayList(c, p); err != nil {
			return err
		}
		// "swift delete --all" asks for versions. Without versioning, the objects are all there is.
		if s.query.Has("versions") && c.versioned() {
			return unsupported("Listing the versions of a versioned bucket")
		}
		if entries, err = containerPage(c, p); err != nil {
			return err
		}
	}
	// A policy may allow one prefix only. Its user learns nothing about the rest.
	err = mayListAll(c)
	if s.r.Method == http.MethodGet && hasCode(err, "AccessDenied") {
		tally{estimated: true}.setHeaders(s.w.Header(), "Container")
		return s.sendListing("container", s.path.Container, entries)
	}
	if err != nil {
		return err
	}
	limit := countPerContainer
	if p.Prefix != "" || p.Marker != "" {
		limit = 0
	}
	t, _, err := countObjects(c, limit)
	if err != nil {
		return err
	}
	meta, err := containerMetadata(c)
	if err != nil {
		return err
	}
	h := s.w.Header()
	meta.setHeaders(h, "Container", c.isOwner())
	t.setHeaders(h, "Container")
	for name, acl := range map[string]containerACL{"X-Container-Read": c.rec.Readers, "X-Container-Write": c.rec.Writers} {
		if acl.Text != "" && c.isOwner() {
			h.Set(name, acl.Text)
		}
	}
	h.Set("Last-Modified", containerModified(c, meta).Format(http.TimeFormat))
	h.Set("X-Timestamp", swiftTimestamp(c.rec.Created))
	return s.sendListing("container", s.path.Container, entries)
}

// containerPage returns a page of the bucket. Clients take a short page for the last one.
func containerPage(h *handle, p swift.Page) (entries []swift.Entry, _ error) {
	groups := page{prefix: p.Prefix, delimiter: p.Delimiter, max: min(p.Limit, maxKeys)}
	w := &walker{ctx: h.ctx, b: h.bucket, prefix: p.Prefix, after: p.Marker, page: groups}
	if group, ok := groups.group(p.Marker); ok && group == p.Marker && strings.HasPrefix(group, p.Prefix) {
		w.skip = group
	}
	full := func(key string) bool { return len(entries) == p.Limit || p.Ended(key) }
	var failed error
	_, err := w.list(full, func(name string, v *version) {
		switch {
		case p.NoSubdirs && (name == p.Prefix || name <= p.Marker) || failed != nil:
			return
		case v != nil:
		case !p.NoSubdirs:
			entries = append(entries, swift.NewSubdir(name))
			return
		default: // a path listing has a subdirectory only if it is an object
			if v, failed = h.current(h.ctx, name); v == nil {
				return
			}
		}
		o := swift.Object{
			Name: name, Hash: swiftETag(v.etagOrEmpty()), Bytes: v.attr.Size, LastModified: swift.ListingTime(v.modified()),
			ContentType: contentType(v),
		}
		if isStatic(v) {
			o.SLOETag, o.Hash = `"`+o.Hash+`"`, cmp.Or(v.ManifestMD5, o.Hash)
		}
		entries = append(entries, o)
	})
	return entries, cmp.Or(err, failed)
}
