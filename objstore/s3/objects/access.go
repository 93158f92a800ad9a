package objects

import (
	"fmt"
	"net"
	"slices"
	"strings"
)

// Permission is one that an ACL gives.
type Permission string

const (
	PermRead        Permission = "READ"
	PermWrite       Permission = "WRITE"
	PermReadACP     Permission = "READ_ACP"
	PermWriteACP    Permission = "WRITE_ACP"
	PermFullControl Permission = "FULL_CONTROL"
	OwnerOnly       Permission = "owner" // no ACL gives it
)

func (g *Guard) IsOwner() bool {
	return g.User != nil && g.User.ID == g.Rec.Owner && g.User.ID != "" && !g.namesake
}

// MayBucket says whether the request may do something with its bucket.
func (g *Guard) MayBucket(action string, perm Permission) error {
	return g.may(action, arnPrefix+g.Name, perm, g.Rec.Owner, g.Rec.Grants, nil)
}

// MayWrite says whether it may make or remove an object. A Writer also keeps uploads away from mail.
func (g *Guard) MayWrite(action, key string, extra map[string][]string) error {
	return g.may(action, arnPrefix+g.Name+"/"+key, PermWrite, g.Rec.Owner, g.Rec.Grants, extra)
}

// MayObject says whether it may do something with an object that exists.
func (g *Guard) MayObject(action string, v *Version, perm Permission) error {
	extra := map[string][]string{}
	for _, t := range v.Tags {
		extra["s3:ExistingObjectTag/"+t.Key] = []string{t.Value}
	}
	owner, grants := v.Owner, v.Grants
	if g.Rec.Ownership == OwnerEnforced {
		owner = g.Rec.Owner
	} else if !v.OwnerSerial.Matches(g.User) && owner != g.Rec.Owner {
		owner, grants = "", slices.DeleteFunc(slices.Clone(grants), func(e Grant) bool { return e.User == v.Owner && e.Group == "" && e.Serial == 0 })
	}
	return g.may(action, arnPrefix+g.Name+"/"+v.Key, perm, owner, grants, extra)
}

// may decides: what the bucket's policy denies is denied; else the policy, being
// the owner, a grant of the admin or the ACL each suffice.
func (g *Guard) may(action, resource string, perm Permission, owner string, grants []Grant, extra map[string][]string) error {
	b := g.Bucket
	if b.namesake && (b.Right != RightRead || perm != PermRead) {
		return Fail("AccessDenied")
	}
	verdict := undecided
	if len(b.Rec.Policy) > 0 {
		p, err := g.policy()
		if err != nil {
			return err
		}
		verdict = p.decide(g.User.IDOrEmpty(), action, resource, func(key string) []string { return g.condition(key, extra) })
	}
	if verdict == denied {
		// An owner can always mend a policy that locks everybody out.
		if g.IsOwner() && slices.Contains([]string{"s3:GetBucketPolicy", "s3:PutBucketPolicy", "s3:DeleteBucketPolicy"}, action) {
			return nil
		}
		return Fail("AccessDenied")
	}
	if verdict == allowed {
		return nil
	}
	if g.User != nil {
		if owner != "" && g.User.ID == owner {
			return nil
		}
		switch b.Right {
		case RightWrite:
			if perm == PermRead || perm == PermWrite {
				return nil
			}
		case RightRead:
			if perm == PermRead {
				return nil
			}
		}
	}
	if b.Rec.Ownership == OwnerEnforced || perm == OwnerOnly {
		return Fail("AccessDenied")
	}
	if g.containerAllows(action) {
		return nil
	}
	for _, e := range grants {
		if (e.Permission == perm || e.Permission == PermFullControl) && e.covers(g.User) && (e.Group == "" || !g.ignoresPublicACLs()) {
			return nil
		}
	}
	return Fail("AccessDenied")
}

// policy returns the bucket's policy without the Allow statements that cannot apply to the caller.
func (g *Guard) policy() (*policy, error) {
	p, err := ParsePolicy(g.Rec.Policy)
	if err != nil {
		return nil, fmt.Errorf("policy of bucket %s: %w", g.Name, err)
	}
	restricted := g.Rec.Block != nil && g.Rec.Block.RestrictPublicBuckets && p.Public() && !g.IsOwner()
	p.Statement = slices.DeleteFunc(p.Statement, func(s statement) bool {
		named := g.User != nil && slices.Contains(s.Principal, g.User.ID) && g.Rec.Principals[g.User.ID].Matches(g.User)
		return s.Effect == "Allow" && (restricted || !named && (g.NamedOnly || !s.Principal.has("")))
	})
	return p, nil
}

// MayDeleteSome refuses a caller who can delete no key, before the gateway reads a list of keys.
func (g *Guard) MayDeleteSome() error {
	if len(g.Rec.Policy) > 0 {
		p, err := g.policy()
		if err != nil {
			return err
		}
		for _, s := range p.Statement {
			s = statement{Effect: s.Effect, Action: s.Action, NotAction: s.NotAction}
			if s.Effect == "Allow" && (s.covers("", "s3:DeleteObject", "", nil) || s.covers("", "s3:DeleteObjectVersion", "", nil)) {
				return nil
			}
		}
	}
	unruled := *g.Bucket
	unruled.Rec.Policy = nil // a Deny statement may spare some keys
	return (&Guard{&unruled, g.Caller}).MayWrite("s3:DeleteObject", "", nil)
}

// condition is what policies can ask of a request.
func (g *Guard) condition(key string, extra map[string][]string) []string {
	if v, ok := extra[key]; ok {
		return v
	}
	h := g.Facts.Header
	header := func(name string) []string {
		if v := h.Values(name); len(v) > 0 {
			return v
		}
		if v, ok := g.Facts.Query[name]; ok {
			return v
		}
		return nil
	}
	param := func(name string) []string {
		if g.Facts.Query.Has(name) {
			return []string{g.Facts.Query.Get(name)}
		}
		return nil
	}
	switch key {
	case "aws:Referer", "aws:referer":
		return header("Referer")
	case "aws:UserAgent":
		return header("User-Agent")
	case "aws:SourceIp":
		return []string{g.Facts.Remote}
	case "aws:SecureTransport":
		return []string{fmt.Sprint(g.Facts.Secure)}
	case "aws:CurrentTime":
		return []string{g.Now.UTC().Format("2006-01-02T15:04:05Z")}
	case "aws:username", "aws:userid":
		if g.User != nil {
			return []string{g.User.ID}
		}
		return nil
	case "s3:prefix":
		return param("prefix")
	case "s3:delimiter":
		return param("delimiter")
	case "s3:max-keys":
		return param("max-keys")
	case "s3:VersionId", "s3:versionid":
		return param("versionId")
	case "s3:authType":
		if g.Facts.SigHow == "QueryString" {
			return []string{"REST-QUERY-STRING"}
		}
		return []string{"REST-HEADER"}
	case "s3:signatureversion":
		return []string{map[string]string{"SigV4": "AWS4-HMAC-SHA256", "SigV2": "AWS"}[g.Facts.SigKind]}
	}
	if name, ok := strings.CutPrefix(key, "s3:x-amz-"); ok {
		return header("X-Amz-" + name)
	}
	return nil
}

// missing is the error of an object that is not there: who may not list must not
// learn that it is not.
func (g *Guard) missing(key, code string) *Error {
	about := map[string][]string{"s3:prefix": {key}}
	if err := g.may("s3:ListBucket", arnPrefix+g.Name, PermRead, g.Rec.Owner, g.Rec.Grants, about); err != nil {
		return ToError(err)
	}
	return Fail(code)
}

// inNet says whether an address is in a network.
func inNet(addr, network string) bool {
	ip := net.ParseIP(addr)
	if _, n, err := net.ParseCIDR(network); err == nil {
		return ip != nil && n.Contains(ip)
	}
	return ip != nil && ip.Equal(net.ParseIP(network))
}

// MayDestroy refuses to destroy a version that is locked.
func (g *Guard) MayDestroy(v *Version) error {
	if v.Hold {
		return FailWith("AccessDenied", "The object is under a legal hold.")
	}
	if v.Mode == "" || !v.Until.After(g.Now) {
		return nil
	}
	if v.Mode == Governance && g.Bypass(v) {
		return nil
	}
	return FailWith("AccessDenied", "The object is locked until "+v.Until.UTC().Format(XMLTime)+".")
}

// Bypass says whether a request asks to pass over governance, and may.
func (g *Guard) Bypass(v *Version) bool {
	return strings.EqualFold(g.Facts.Header.Get("X-Amz-Bypass-Governance-Retention"), "true") &&
		g.may("s3:BypassGovernanceRetention", arnPrefix+g.Name+"/"+v.Key, OwnerOnly, g.Rec.Owner, nil, nil) == nil
}
