package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"

	"pillarbox/objstore/s3/internal/swift"
)

// This file maps Swift's accounts to the one namespace of buckets.

// location is a container or an object below an account's URL.
type location struct {
	account string
	swift.Path
}

// at returns the location of a path in the request's account.
func (s *swiftRequest) at(p swift.Path) location { return location{s.account, p} }

func (s *swiftRequest) isOwn(account string) bool { return s.user != nil && s.user.ID == account }

// container opens a container. The caller's own account also has the containers that others share.
func (s *swiftRequest) container(at location, reading bool) (*handle, error) {
	s.progress()
	h, err := s.open(at.Container, reading)
	if !s.isOwn(at.account) && (hasCode(err, "NoSuchBucket") || err == nil && h.rec.Owner != at.account) {
		return nil, fail("AccessDenied")
	}
	return h, err
}

// object returns an object that the caller may read.
func (s *swiftRequest) object(at location) (*handle, *version, error) {
	h, err := s.container(at, true)
	if err != nil {
		return nil, nil, err
	}
	v, err := h.readable("s3:GetObject", at.Object, "")
	return h, v, err
}

// segmentsName matches the names that clients derive for the container of an upload's segments.
var segmentsName = regexp.MustCompile(`^(.+)[_.-]segments$`)

// startUpload authorises an upload, which copies source unless that is nil.
//
// A client expects that a container below its own URL is its own, but another user can take the name
// and open the container. That user must have named the caller, and gets no segments of an upload to
// somebody else.
func (s *swiftRequest) startUpload(to location, source *swift.Path) (*writer, error) {
	h, err := s.container(to, false)
	if err != nil {
		return nil, err
	}
	if source != nil {
		h.facts.header = h.facts.header.Clone()
		h.facts.header.Set("X-Amz-Copy-Source", source.Escaped())
		h.facts.header.Set("X-Amz-Metadata-Directive", "REPLACE")
	}
	w, err := h.startWrite(to.Object, nil)
	if err != nil || !s.isOwn(to.account) || h.isOwner() || h.right == rightWrite {
		return w, err
	}
	foreign := failWith("AccessDenied", fmt.Sprintf("The container %s belongs to another user. To upload there, use the storage URL %s%s.", h.name, swift.AccountPrefix, h.rec.Owner))
	if m := segmentsName.FindStringSubmatch(h.name); m != nil {
		base, err := s.open(m[1], false)
		if hasCode(err, "NoSuchBucket") || err == nil && !base.sameOwner(h.bucket) {
			return nil, foreign
		} else if err != nil {
			return nil, err
		}
	}
	h.namedOnly = true
	if w, err = h.startWrite(to.Object, nil); hasCode(err, "AccessDenied") {
		return nil, foreign
	}
	return w, err
}

// mayList checks the permission to list a page. Policies see its parameters by their S3 names.
func mayList(h *handle, p swift.Page) error {
	g := h.guard
	g.facts.query = url.Values{"prefix": {p.Prefix}, "max-keys": {strconv.Itoa(p.Limit)}}
	if p.Delimiter != "" {
		g.facts.query.Set("delimiter", p.Delimiter)
	}
	return mayListAll(&handle{guard: g})
}

func mayListAll(h *handle) error { return h.mayBucket("s3:ListBucket", permRead) }

// authorOf returns the user who uploaded a manifest. A removed or suspended user is anonymous.
func (s *swiftRequest) authorOf(o *object) (caller, error) {
	author := s.caller
	u, err := s.store.users.ByID(s.ctx, cmp.Or(o.Author, o.Owner))
	if errors.Is(err, ErrNoUser) || err == nil && (u.Suspended || !o.AuthorSerial.matches(u)) {
		u, err = nil, nil
	}
	author.user = u
	return author, err
}
