package s3

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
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

// tally counts the bucket's objects if it has at most limit keys. Otherwise it
// estimates them from the volume's counters. It also returns how many keys it read.
func (q *request) tally(limit int) (t tally, read int, _ error) {
	if t.estimated = limit == 0; !t.estimated {
		w := &walker{ctx: q.ctx, b: q.b, page: page{max: limit}}
		for f := range w.keys() {
			if t.estimated = read == limit; t.estimated {
				break
			}
			read++
			if v, err := q.b.loadFound(q.ctx, f); err == nil {
				t.objects, t.bytes = t.objects+1, t.bytes+v.attr.Size
			} else if !isGone(err) {
				return t, read, err
			}
		}
		if w.err != nil {
			return t, read, w.err
		}
	}
	if t.estimated && q.b.own && q.g.opt.VolumeUsage != nil {
		files, bytes, err := q.g.opt.VolumeUsage(q.ctx, q.b.dir.Volume())
		if err != nil { // as from an OSD of the first release
			q.g.log.Debug("cannot read the usage of a container", "bucket", q.b.name, "err", err)
		} else if files > 0 {
			t.objects, t.bytes = max(t.objects, files-1), max(t.bytes, bytes) // without the top directory
		}
	}
	return t, read, nil
}

// swiftTimestamp formats the X-Timestamp header.
func swiftTimestamp(t time.Time) string { return fmt.Sprintf("%d.%05d", t.Unix(), t.Nanosecond()/1e4) }

func (s *swiftRequest) getAccount() error {
	p, err := swift.ParsePage(s.query)
	if err != nil {
		return failWith("PreconditionFailed", badRequest(err).Message)
	}
	var buckets []*bucket
	if err := s.eachBucket("", "", func(b *bucket) bool { buckets = append(buckets, b); return true }); err != nil {
		return err
	}
	var total tally
	var entries []swift.Entry
	budget, last := countPerAccount, p.Marker
	for _, b := range buckets {
		var t tally
		var read int
		q, err := s.open(http.MethodHead, swift.Path{Container: b.name}, nil, nil)
		if err == nil {
			t, read, err = q.tally(min(budget, countPerContainer))
		}
		if err != nil && !hasCode(err, "AccessDenied", "NoSuchBucket") {
			return err
		}
		budget -= read
		total = tally{total.objects + t.objects, total.bytes + t.bytes, total.estimated || t.estimated}
		if len(entries) == p.Limit || !strings.HasPrefix(b.name, p.Prefix) || b.name <= p.Marker || p.Ended(b.name) {
			continue
		}
		if group, ok := (page{prefix: p.Prefix, delimiter: p.Delimiter}).group(b.name); !ok {
			entries = append(entries, swift.Container{Name: b.name, Count: t.objects, Bytes: t.bytes, LastModified: swift.ListingTime(b.rec.Created)})
		} else if group != last {
			entries, last = append(entries, swift.NewSubdir(group)), group
		}
	}
	meta, err := s.g.accountMetadata(s.ctx, s.user)
	if err != nil {
		return err
	}
	h := s.w.Header()
	meta.setHeaders(h, "Account", true)
	total.setHeaders(h, "Account")
	h.Set("X-Account-Container-Count", strconv.Itoa(len(buckets)))
	h.Set("X-Timestamp", swiftTimestamp(s.user.Created))
	return s.sendListing("account", "AUTH_"+s.user.ID, entries)
}

func (s *swiftRequest) sendListing(kind, name string, entries []swift.Entry) error {
	f := s.format()
	if s.r.Method == http.MethodHead || len(entries) == 0 && f == swift.Plain {
		s.w.Header().Set("Content-Type", f.ContentType())
		return s.done(http.StatusNoContent)
	}
	body, err := swift.Listing{XMLName: xml.Name{Local: kind}, Name: name, Entries: entries}.Encode(f)
	if err != nil {
		return fmt.Errorf("encode a listing: %w", err)
	}
	return s.sendDocument(http.StatusOK, f, body)
}

// openListing checks the permission to list a page. Policies see its parameters by their S3 names.
func (s *swiftRequest) openListing(container string, p swift.Page) (*request, error) {
	query := url.Values{"prefix": {p.Prefix}, "max-keys": {strconv.Itoa(p.Limit)}}
	if p.Delimiter != "" {
		query.Set("delimiter", p.Delimiter)
	}
	return s.open(http.MethodGet, swift.Path{Container: container}, query, nil)
}

func (s *swiftRequest) getContainer() error {
	p, err := swift.ParsePage(s.query)
	if err != nil {
		return failWith("PreconditionFailed", badRequest(err).Message)
	}
	var entries []swift.Entry
	if s.r.Method == http.MethodGet {
		q, err := s.openListing(s.bucket, p)
		if err != nil {
			return err
		}
		// "swift delete --all" asks for versions. Without versioning, the objects are all there is.
		if s.query.Has("versions") && q.b.versioned() {
			return unsupported("Listing the versions of a versioned bucket")
		}
		if entries, err = q.swiftEntries(p); err != nil {
			return err
		}
	}
	// A policy may allow one prefix only. Its user learns nothing about the rest.
	q, err := s.open(http.MethodHead, s.path, nil, nil)
	if s.r.Method == http.MethodGet && hasCode(err, "AccessDenied") {
		tally{estimated: true}.setHeaders(s.w.Header(), "Container")
		return s.sendListing("container", s.bucket, entries)
	}
	if err != nil {
		return err
	}
	limit := countPerContainer
	if p.Prefix != "" || p.Marker != "" {
		limit = 0
	}
	t, _, err := q.tally(limit)
	if err != nil {
		return err
	}
	meta, err := q.containerMetadata()
	if err != nil {
		return err
	}
	h := s.w.Header()
	meta.setHeaders(h, "Container", q.isOwner())
	t.setHeaders(h, "Container")
	h.Set("X-Timestamp", swiftTimestamp(q.b.rec.Created))
	return s.sendListing("container", s.bucket, entries)
}

// swiftEntries returns a page of the bucket. Clients take a short page for the last one.
func (q *request) swiftEntries(p swift.Page) (entries []swift.Entry, _ error) {
	groups := page{prefix: p.Prefix, delimiter: p.Delimiter, max: min(p.Limit, maxKeys)}
	w := &walker{ctx: q.ctx, b: q.b, prefix: p.Prefix, after: p.Marker, page: groups}
	if group, ok := groups.group(p.Marker); ok && group == p.Marker && strings.HasPrefix(group, p.Prefix) {
		w.skip = group
	}
	full := func(key string) bool { return len(entries) == p.Limit || p.Ended(key) }
	_, err := w.list(full, func(name string, v *version) {
		if v == nil {
			if !p.NoSubdirs {
				entries = append(entries, swift.NewSubdir(name))
			}
			return
		}
		o := swift.Object{
			Name: name, Hash: swiftETag(v.etagOrEmpty()), Bytes: v.attr.Size, LastModified: swift.ListingTime(v.modified()),
			ContentType: cmp.Or(v.Headers["Content-Type"], defaultContentType),
		}
		if v.isStatic() {
			o.SLOETag = `"` + o.Hash + `"`
		}
		entries = append(entries, o)
	})
	return entries, err
}
