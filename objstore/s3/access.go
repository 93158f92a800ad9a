package s3

import (
	"fmt"
	"net"
	"slices"
	"strings"
)

// permission is one that an ACL gives.
type permission string

const (
	permRead        permission = "READ"
	permWrite       permission = "WRITE"
	permReadACP     permission = "READ_ACP"
	permWriteACP    permission = "WRITE_ACP"
	permFullControl permission = "FULL_CONTROL"
	ownerOnly       permission = "owner" // no ACL gives it
)

func (g *guard) isOwner() bool {
	return g.user != nil && g.user.ID == g.rec.Owner && g.user.ID != "" && !g.namesake
}

// mayBucket says whether the request may do something with its bucket.
func (g *guard) mayBucket(action string, perm permission) error {
	return g.may(action, arnPrefix+g.name, perm, g.rec.Owner, g.rec.Grants, nil)
}

// mayWrite says whether it may make or remove an object.
func (g *guard) mayWrite(action, key string, extra map[string][]string) error {
	err := g.may(action, arnPrefix+g.name+"/"+key, permWrite, g.rec.Owner, g.rec.Grants, extra)
	if err != nil || action != "s3:PutObject" {
		return err
	}
	return g.checkUpload(g.ctx, key)
}

// mayObject says whether it may do something with an object that exists.
func (g *guard) mayObject(action string, v *version, perm permission) error {
	extra := map[string][]string{}
	for _, t := range v.Tags {
		extra["s3:ExistingObjectTag/"+t.Key] = []string{t.Value}
	}
	owner, grants := v.Owner, v.Grants
	if g.rec.Ownership == ownerEnforced {
		owner = g.rec.Owner
	} else if !v.OwnerSerial.matches(g.user) && owner != g.rec.Owner {
		owner, grants = "", slices.DeleteFunc(slices.Clone(grants), func(e grant) bool { return e.User == v.Owner && e.Group == "" && e.Serial == 0 })
	}
	return g.may(action, arnPrefix+g.name+"/"+v.key, perm, owner, grants, extra)
}

// may decides: what the bucket's policy denies is denied; else the policy, being
// the owner, a grant of the admin or the ACL each suffice.
func (g *guard) may(action, resource string, perm permission, owner string, grants []grant, extra map[string][]string) error {
	b := g.bucket
	if b.namesake && (b.right != rightRead || perm != permRead) {
		return fail("AccessDenied")
	}
	verdict := undecided
	if len(b.rec.Policy) > 0 {
		p, err := g.policy()
		if err != nil {
			return err
		}
		verdict = p.decide(g.user.idOrEmpty(), action, resource, func(key string) []string { return g.condition(key, extra) })
	}
	if verdict == denied {
		// An owner can always mend a policy that locks everybody out.
		if g.isOwner() && slices.Contains([]string{"s3:GetBucketPolicy", "s3:PutBucketPolicy", "s3:DeleteBucketPolicy"}, action) {
			return nil
		}
		return fail("AccessDenied")
	}
	if verdict == allowed {
		return nil
	}
	if g.user != nil {
		if owner != "" && g.user.ID == owner {
			return nil
		}
		switch b.right {
		case rightWrite:
			if perm == permRead || perm == permWrite {
				return nil
			}
		case rightRead:
			if perm == permRead {
				return nil
			}
		}
	}
	if b.rec.Ownership == ownerEnforced || perm == ownerOnly {
		return fail("AccessDenied")
	}
	if g.containerAllows(action) {
		return nil
	}
	for _, e := range grants {
		if (e.Permission == perm || e.Permission == permFullControl) && e.covers(g.user) && (e.Group == "" || !g.ignoresPublicACLs()) {
			return nil
		}
	}
	return fail("AccessDenied")
}

// policy returns the bucket's policy without the Allow statements that cannot apply to the caller.
func (g *guard) policy() (*policy, error) {
	p, err := parsePolicy(g.rec.Policy)
	if err != nil {
		return nil, fmt.Errorf("policy of bucket %s: %w", g.name, err)
	}
	restricted := g.rec.Block != nil && g.rec.Block.RestrictPublicBuckets && p.public() && !g.isOwner()
	p.Statement = slices.DeleteFunc(p.Statement, func(s statement) bool {
		named := g.user != nil && slices.Contains(s.Principal, g.user.ID) && g.rec.Principals[g.user.ID].matches(g.user)
		return s.Effect == "Allow" && (restricted || !named && (g.namedOnly || !s.Principal.has("")))
	})
	return p, nil
}

// mayDeleteSome refuses a caller who can delete no key, before the gateway reads a list of keys.
func (g *guard) mayDeleteSome() error {
	if len(g.rec.Policy) > 0 {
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
	unruled := *g.bucket
	unruled.rec.Policy = nil // a Deny statement may spare some keys
	return (&guard{&unruled, g.caller}).mayWrite("s3:DeleteObject", "", nil)
}

// condition is what policies can ask of a request.
func (g *guard) condition(key string, extra map[string][]string) []string {
	if v, ok := extra[key]; ok {
		return v
	}
	h := g.facts.header
	header := func(name string) []string {
		if v := h.Values(name); len(v) > 0 {
			return v
		}
		if v, ok := g.facts.query[name]; ok {
			return v
		}
		return nil
	}
	param := func(name string) []string {
		if g.facts.query.Has(name) {
			return []string{g.facts.query.Get(name)}
		}
		return nil
	}
	switch key {
	case "aws:Referer", "aws:referer":
		return header("Referer")
	case "aws:UserAgent":
		return header("User-Agent")
	case "aws:SourceIp":
		return []string{g.facts.remote}
	case "aws:SecureTransport":
		return []string{fmt.Sprint(g.facts.secure)}
	case "aws:CurrentTime":
		return []string{g.now.UTC().Format("2006-01-02T15:04:05Z")}
	case "aws:username", "aws:userid":
		if g.user != nil {
			return []string{g.user.ID}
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
		if g.facts.sigHow == "QueryString" {
			return []string{"REST-QUERY-STRING"}
		}
		return []string{"REST-HEADER"}
	case "s3:signatureversion":
		return []string{map[string]string{"SigV4": "AWS4-HMAC-SHA256", "SigV2": "AWS"}[g.facts.sigKind]}
	}
	if name, ok := cutFold(key, "s3:x-amz-"); ok {
		return header("X-Amz-" + name)
	}
	return nil
}

func cutFold(s, prefix string) (string, bool) {
	if len(s) < len(prefix) || s[:len(prefix)] != prefix {
		return "", false
	}
	return s[len(prefix):], true
}

// missing is the error of an object that is not there: who may not list must not
// learn that it is not.
func (g *guard) missing(key, code string) *Error {
	about := map[string][]string{"s3:prefix": {key}}
	if err := g.may("s3:ListBucket", arnPrefix+g.name, permRead, g.rec.Owner, g.rec.Grants, about); err != nil {
		return toError(err)
	}
	return fail(code)
}

// inNet says whether an address is in a network.
func inNet(addr, network string) bool {
	ip := net.ParseIP(addr)
	if _, n, err := net.ParseCIDR(network); err == nil {
		return ip != nil && n.Contains(ip)
	}
	return ip != nil && ip.Equal(net.ParseIP(network))
}

// mayDestroy refuses to destroy a version that is locked.
func (g *guard) mayDestroy(v *version) error {
	if v.Hold {
		return failWith("AccessDenied", "The object is under a legal hold.")
	}
	if v.Mode == "" || !v.Until.After(g.now) {
		return nil
	}
	if v.Mode == governance && g.bypass(v) {
		return nil
	}
	return failWith("AccessDenied", "The object is locked until "+v.Until.UTC().Format(xmlTime)+".")
}

// bypass says whether a request asks to pass over governance, and may.
func (g *guard) bypass(v *version) bool {
	return strings.EqualFold(g.facts.header.Get("X-Amz-Bypass-Governance-Retention"), "true") &&
		g.may("s3:BypassGovernanceRetention", arnPrefix+g.name+"/"+v.key, ownerOnly, g.rec.Owner, nil, nil) == nil
}
