package s3

import (
	"encoding/xml"
	"errors"
	"net/http"
	"slices"
	"strings"

	"pillarbox/objstore/s3/objects"
)

type ownerXML struct {
	ID          string
	DisplayName string `xml:",omitempty"`
}

type granteeXML struct {
	Xsi          string `xml:"xmlns:xsi,attr,omitempty"`
	Type         string `xml:"xsi:type,attr,omitempty"`
	ID           string `xml:",omitempty"`
	DisplayName  string `xml:",omitempty"`
	URI          string `xml:",omitempty"`
	EmailAddress string `xml:",omitempty"`
}

type grantXML struct {
	Grantee    granteeXML
	Permission objects.Permission
}

type aclXML struct {
	XMLName xml.Name   `xml:"AccessControlPolicy"`
	Xmlns   string     `xml:"xmlns,attr,omitempty"`
	Owner   ownerXML   `xml:"Owner"`
	Grants  []grantXML `xml:"AccessControlList>Grant"`
}

// display is the name shown for a user.
func (q *request) display(id string) string {
	if id == "" {
		return ""
	}
	if u, err := q.g.opt.Users.ByID(q.ctx, id); err == nil {
		return u.Name
	}
	return ""
}

func (q *request) ownerXML(id string) ownerXML { return ownerXML{id, q.display(id)} }

// answerACL tells an ACL: what the owner has, then the grants.
func (q *request) answerACL(owner string, grants []objects.Grant) error {
	doc := aclXML{Xmlns: xmlns, Owner: q.ownerXML(owner)}
	const xsi = "http://www.w3.org/2001/XMLSchema-instance"
	// Groups come first, as with Ceph's gateway.
	grants = slices.Clone(grants)
	slices.SortStableFunc(grants, func(a, b objects.Grant) int {
		switch {
		case a.Group != "" && b.Group == "":
			return -1
		case a.Group == "" && b.Group != "":
			return 1
		}
		return 0
	})
	for _, g := range grants {
		x := grantXML{Permission: g.Permission, Grantee: granteeXML{Xsi: xsi}}
		if g.Group != "" {
			x.Grantee.Type, x.Grantee.URI = "Group", g.Group
		} else {
			x.Grantee.Type, x.Grantee.ID, x.Grantee.DisplayName = "CanonicalUser", g.User, q.display(g.User)
		}
		doc.Grants = append(doc.Grants, x)
	}
	return q.answerXML(http.StatusOK, &doc)
}

// canned are the grants of an ACL with a name, besides the owner's.
func canned(name, owner, bucketOwner string) ([]objects.Grant, error) {
	grants := []objects.Grant{{User: owner, Permission: objects.PermFullControl}}
	switch name {
	case "private", "":
	case "public-read":
		grants = append(grants, objects.Grant{Group: objects.GroupAll, Permission: objects.PermRead})
	case "public-read-write":
		grants = append(grants, objects.Grant{Group: objects.GroupAll, Permission: objects.PermRead}, objects.Grant{Group: objects.GroupAll, Permission: objects.PermWrite})
	case "authenticated-read":
		grants = append(grants, objects.Grant{Group: objects.GroupAuth, Permission: objects.PermRead})
	case "bucket-owner-read", "bucket-owner-full-control":
		p := objects.PermRead
		if name == "bucket-owner-full-control" {
			p = objects.PermFullControl
		}
		if bucketOwner != owner && bucketOwner != "" {
			grants = append(grants, objects.Grant{User: bucketOwner, Permission: p})
		}
	case "log-delivery-write", "aws-exec-read":
	default:
		return nil, objects.FailWith("InvalidArgument", "No such canned ACL.")
	}
	return grants, nil
}

// grantHeaders are those of explicit grants.
var grantHeaders = map[string]objects.Permission{
	"X-Amz-Grant-Read": objects.PermRead, "X-Amz-Grant-Write": objects.PermWrite, "X-Amz-Grant-Read-Acp": objects.PermReadACP,
	"X-Amz-Grant-Write-Acp": objects.PermWriteACP, "X-Amz-Grant-Full-Control": objects.PermFullControl,
}

// requestACL is the ACL that a request's headers ask for; given says whether
// they ask for one.
func (q *request) requestACL(owner, bucketOwner string) (grants []objects.Grant, given bool, err error) {
	if name := q.param("X-Amz-Acl"); name != "" {
		grants, err = canned(name, owner, bucketOwner)
		return grants, true, err
	}
	for _, h := range []string{"X-Amz-Grant-Read", "X-Amz-Grant-Write", "X-Amz-Grant-Read-Acp", "X-Amz-Grant-Write-Acp", "X-Amz-Grant-Full-Control"} {
		for _, v := range q.r.Header.Values(h) {
			for _, one := range strings.Split(v, ",") {
				kind, who, ok := strings.Cut(strings.TrimSpace(one), "=")
				if !ok {
					return nil, true, objects.FailWith("InvalidArgument", "A grant is malformed.")
				}
				g, err := q.grantee(strings.ToLower(kind), strings.Trim(who, `"`))
				if err != nil {
					return nil, true, err
				}
				g.Permission = grantHeaders[h]
				grants = append(grants, g)
			}
		}
	}
	if len(grants) > 0 {
		return grants, true, nil
	}
	grants, err = canned("private", owner, bucketOwner)
	return grants, false, err
}

func (q *request) grantee(kind, who string) (objects.Grant, error) {
	var u *objects.User
	var err error
	switch kind {
	case "uri":
		if who != objects.GroupAll && who != objects.GroupAuth {
			return objects.Grant{}, objects.FailWith("InvalidArgument", "No such group.")
		}
		return objects.Grant{Group: who}, nil
	case "emailaddress":
		if u, err = q.g.opt.Users.ByEmail(q.ctx, who); errors.Is(err, objects.ErrNoUser) {
			return objects.Grant{}, objects.Fail("UnresolvableGrantByEmailAddress")
		}
	case "id":
		if u, err = q.g.opt.Users.ByID(q.ctx, who); errors.Is(err, objects.ErrNoUser) {
			return objects.Grant{}, objects.FailWith("InvalidArgument", "Invalid id.")
		}
	default:
		return objects.Grant{}, objects.FailWith("InvalidArgument", "No such kind of grantee.")
	}
	if err != nil {
		return objects.Grant{}, err
	}
	return objects.Grant{User: u.ID, Serial: objects.SerialOf(u)}, nil
}

// bodyACL is the ACL in a request's body.
func (q *request) bodyACL(owner string) ([]objects.Grant, error) {
	b, err := q.document()
	if err != nil {
		return nil, err
	}
	var doc struct {
		Owner  *ownerXML `xml:"Owner"`
		Grants []struct {
			Grantee struct {
				Type         string `xml:"type,attr"`
				ID           string
				URI          string
				EmailAddress string
			}
			Permission objects.Permission
		} `xml:"AccessControlList>Grant"`
	}
	if err := decodeXML(q.ctx, b, maxEntries, &doc); objects.HasCode(err, "MalformedXML") {
		return nil, objects.Fail("MalformedACLError")
	} else if err != nil {
		return nil, err
	}
	if doc.Owner != nil && doc.Owner.ID != "" && doc.Owner.ID != owner {
		return nil, objects.Fail("AccessDenied")
	}
	grants := []objects.Grant{}
	for _, g := range doc.Grants {
		if !slices.Contains([]objects.Permission{objects.PermRead, objects.PermWrite, objects.PermReadACP, objects.PermWriteACP, objects.PermFullControl}, g.Permission) {
			return nil, objects.Fail("MalformedACLError")
		}
		kind, who := "id", g.Grantee.ID
		switch {
		case g.Grantee.URI != "":
			kind, who = "uri", g.Grantee.URI
		case g.Grantee.EmailAddress != "":
			kind, who = "emailaddress", g.Grantee.EmailAddress
		}
		one, err := q.grantee(kind, who)
		if err != nil {
			return nil, err
		}
		one.Permission = g.Permission
		grants = append(grants, one)
	}
	return grants, nil
}

// newACL is the ACL of a request that sets one.
func (q *request) newACL(owner string) (grants []objects.Grant, err error) {
	grants, given, err := q.requestACL(owner, q.b.Rec.Owner)
	if err != nil {
		return nil, err
	}
	if !given {
		if grants, err = q.bodyACL(owner); err != nil {
			return nil, err
		}
	}
	return grants, q.checkPublic(grants)
}

// checkPublic refuses what the bucket's settings do.
func (q *request) checkPublic(grants []objects.Grant) error {
	if q.b != nil && q.b.Rec.Block != nil && q.b.Rec.Block.BlockPublicACLs && slices.ContainsFunc(grants, func(g objects.Grant) bool { return g.Group != "" }) {
		return objects.Fail("AccessDenied")
	}
	return nil
}

func (q *request) getBucketACL() error { return q.answerACL(q.b.Rec.Owner, q.b.Rec.Grants) }

func (q *request) putBucketACL() error {
	if q.b.Rec.Ownership == objects.OwnerEnforced {
		return objects.FailWith("AccessControlListNotSupported", "The bucket does not allow ACLs.")
	}
	grants, err := q.newACL(q.b.Rec.Owner)
	if err != nil {
		return err
	}
	q.b.Rec.Grants = grants
	if err := q.b.Save(q.ctx); err != nil {
		return err
	}
	return q.done(http.StatusOK)
}

func (q *request) getObjectACL() error {
	v, err := q.theVersion()
	if err != nil {
		return err
	}
	if err := q.b.MayObject(versionAction(q, "s3:GetObjectAcl"), v, objects.PermReadACP); err != nil {
		return err
	}
	q.versionHeader(v)
	return q.answerACL(v.Owner, v.ACL())
}

func (q *request) putObjectACL() error {
	v, err := q.theVersion()
	if err != nil {
		return err
	}
	if err := q.b.MayObject(versionAction(q, "s3:PutObjectAcl"), v, objects.PermWriteACP); err != nil {
		return err
	}
	if q.b.Rec.Ownership == objects.OwnerEnforced {
		return objects.FailWith("AccessControlListNotSupported", "The bucket does not allow ACLs.")
	}
	grants, err := q.newACL(v.Owner)
	if err != nil {
		return err
	}
	if err := q.b.ChangeObject(q.ctx, v, func(v *objects.Version) error { v.Grants = grants; return nil }); err != nil {
		return err
	}
	q.versionHeader(v)
	return q.done(http.StatusOK)
}

// versionAction is the action's name when a version is meant.
func versionAction(q *request, action string) string {
	if !q.query.Has("versionId") {
		return action
	}
	verb, what, _ := strings.Cut(action, "Object")
	return verb + "ObjectVersion" + what
}
