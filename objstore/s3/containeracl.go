package s3

import (
	"net/url"
	"strings"
)

// containerACL is a read or write ACL of Swift. Unlike an S3 ACL, it covers all objects of a bucket.
type containerACL struct {
	Text      string   `json:"text"` // as clients see it
	Users     userSet  `json:"users,omitempty"`
	AnyUser   bool     `json:"any_user,omitempty"`
	Referrers []string `json:"referrers,omitempty"` // *, HOST or .DOMAIN; a leading "-" denies
	Listings  bool     `json:"listings,omitempty"`  // referrers may also list
}

func (a containerACL) public() bool { return a.AnyUser || len(a.Referrers) > 0 }

// allowsReferrer applies the last pattern that matches a Referer header.
func (a containerACL) allowsReferrer(referer string) (allow bool) {
	host := ""
	if u, err := url.Parse(referer); err == nil {
		host = strings.ToLower(u.Hostname())
	}
	for _, item := range a.Referrers {
		pattern, deny := strings.CutPrefix(item, "-")
		if pattern == "*" || pattern == host || strings.HasPrefix(pattern, ".") && strings.HasSuffix(host, pattern) {
			allow = !deny
		}
	}
	return allow
}

// containerAllows reports whether the container's ACLs allow an action.
func (g *guard) containerAllows(action string) bool {
	var acl containerACL
	switch action {
	case "s3:GetObject", "s3:ListBucket":
		acl = g.rec.Readers
	case "s3:PutObject", "s3:DeleteObject":
		acl = g.rec.Writers
	}
	public := acl.AnyUser && g.user != nil || (acl.Listings || action == "s3:GetObject") && acl.allowsReferrer(g.facts.header.Get("Referer"))
	return g.rec.Ownership != ownerEnforced && (acl.Users.has(g.user) || public && !g.ignoresPublicACLs())
}

func (g *guard) ignoresPublicACLs() bool {
	return g.namedOnly || g.rec.Block != nil && g.rec.Block.IgnorePublicACLs
}

// setContainerACLs replaces the ACLs that are not nil. They reach as far as a policy, and need its permission.
func (h *handle) setContainerACLs(read, write *containerACL) error {
	if err := h.mayBucket("s3:PutBucketPolicy", ownerOnly); err != nil {
		return err
	}
	for stored, acl := range map[*containerACL]*containerACL{&h.rec.Readers: read, &h.rec.Writers: write} {
		switch {
		case acl == nil:
		case acl.Text != "" && h.rec.Ownership == ownerEnforced:
			return failWith("AccessControlListNotSupported", "The bucket does not allow ACLs.")
		case acl.public() && h.rec.Block != nil && h.rec.Block.BlockPublicACLs:
			return failWith("AccessDenied", "The bucket blocks public ACLs.")
		default:
			*stored = *acl
		}
	}
	return h.save(h.ctx)
}
