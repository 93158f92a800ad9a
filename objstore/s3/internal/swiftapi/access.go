package swiftapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"

	"pillarbox/objstore/s3/internal/swift"
	"pillarbox/objstore/s3/objects"
)

// This file maps Swift's accounts to the one namespace of buckets.

// location is a container or an object below an account's URL.
type location struct {
	account string
	swift.Path
}

// at returns the location of a path in the request's account.
func (s *request) at(p swift.Path) location { return location{s.account, p} }

func (s *request) isOwn(account string) bool { return s.User != nil && s.User.ID == account }

// container opens a container. The caller's own account also has the containers that others share.
func (s *request) container(at location, reading bool) (*objects.Handle, error) {
	s.Progress()
	h, err := s.Open(at.Container, reading)
	if !s.isOwn(at.account) && (objects.HasCode(err, "NoSuchBucket") || err == nil && h.Rec.Owner != at.account) {
		return nil, objects.Fail("AccessDenied")
	}
	return h, err
}

// object returns an object that the caller may read.
func (s *request) object(at location) (*objects.Handle, *objects.Version, error) {
	h, err := s.container(at, true)
	if err != nil {
		return nil, nil, err
	}
	v, err := h.Readable("s3:GetObject", at.Object, "")
	return h, v, err
}

// segmentsName matches the names that clients derive for the container of an upload's segments.
var segmentsName = regexp.MustCompile(`^(.+)[_.-]segments$`)

// startUpload authorises an upload, which copies source unless that is nil.
//
// A client expects that a container below its own URL is its own, but another user can take the name
// and open the container. That user must have named the caller, and gets no segments of an upload to
// somebody else.
func (s *request) startUpload(to location, source *swift.Path) (*objects.Writer, error) {
	h, err := s.container(to, false)
	if err != nil {
		return nil, err
	}
	if source != nil {
		h.Facts.Header = h.Facts.Header.Clone()
		h.Facts.Header.Set("X-Amz-Copy-Source", source.Escaped())
		h.Facts.Header.Set("X-Amz-Metadata-Directive", "REPLACE")
	}
	start := h.StartWrite
	if source == nil && !s.query.Has("multipart-manifest") && s.r.Header.Get(manifestHeader) == "" {
		start = h.StartPut
	}
	w, err := start(to.Object, nil)
	if err != nil || !s.isOwn(to.account) || h.IsOwner() || h.Right == objects.RightWrite {
		return w, err
	}
	foreign := objects.FailWith("AccessDenied", fmt.Sprintf("The container %s belongs to another user. To upload there, use the storage URL %s%s.", h.Name, swift.AccountPrefix, h.Rec.Owner))
	if m := segmentsName.FindStringSubmatch(h.Name); m != nil {
		base, err := s.Open(m[1], false)
		if objects.HasCode(err, "NoSuchBucket") || err == nil && !base.SameOwner(h.Bucket) {
			return nil, foreign
		} else if err != nil {
			return nil, err
		}
	}
	h.NamedOnly = true
	if w, err = start(to.Object, nil); objects.HasCode(err, "AccessDenied") {
		return nil, foreign
	}
	return w, err
}

// mayList checks the permission to list a page. Policies see its parameters by their S3 names.
func mayList(h *objects.Handle, p swift.Page) error {
	g := h.Guard
	g.Facts.Query = url.Values{"prefix": {p.Prefix}, "max-keys": {strconv.Itoa(p.Limit)}}
	if p.Delimiter != "" {
		g.Facts.Query.Set("delimiter", p.Delimiter)
	}
	return mayListAll(&objects.Handle{Guard: g})
}

func mayListAll(h *objects.Handle) error { return h.MayBucket("s3:ListBucket", objects.PermRead) }

// authorOf returns the user who uploaded a manifest. A removed or suspended user is anonymous.
func (s *request) authorOf(o *objects.Object) (objects.Caller, error) {
	author := s.Caller
	u, err := s.Store.Users.ByID(s.Ctx, cmp.Or(o.Author, o.Owner))
	if errors.Is(err, objects.ErrNoUser) || err == nil && (u.Suspended || !o.AuthorSerial.Matches(u)) {
		u, err = nil, nil
	}
	author.User = u
	return author, err
}
