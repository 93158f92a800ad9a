package monapi

import (
	"context"
	"encoding/hex"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"pillarbox/objstore"
)

// The commands for the named tokens of the dashboard and its API. A restricted client may send none of them.
var (
	AccessCreate = declare[AccessToken, None](Spec{Name: "access create"})
	AccessRevoke = declare[ID, None](Spec{Name: "access revoke"})
	// AccessFind returns the token with a hash, or nil.
	AccessFind = declare[ID, *AccessToken](Spec{Name: "access find", Access: AdminQuery})
	// AccessList is also for the copies of the store. A hash does not reveal its token.
	AccessList = declareBare[AccessTokens](Spec{Name: "access ls", Access: AnyClient})
	// AccessRestore replaces all tokens by those of the store that this one is a copy of.
	AccessRestore = declare[AccessTokens, None](Spec{Name: "access restore"})
)

// AccessRole says what a token may do. Package access has the rules.
type AccessRole string

// The roles. Each includes the ones before it.
const (
	RoleViewer   AccessRole = "viewer"
	RoleHelpdesk AccessRole = "helpdesk"
	RoleAdmin    AccessRole = "admin"
)

// Includes is false if either role is unknown.
func (r AccessRole) Includes(other AccessRole) bool {
	roles := []AccessRole{RoleViewer, RoleHelpdesk, RoleAdmin}
	return slices.Contains(roles, other) && slices.Index(roles, r) >= slices.Index(roles, other)
}

// SecretPrefix begins each token, so that people and scanners recognize it.
const SecretPrefix = "pbx_"

// FileTokenName is the name of the token in a dashboard's own file. No other token may have it.
const FileTokenName = "dashboard"

// AccessToken describes a token, without its secret.
type AccessToken struct {
	Name    string     `json:"name"`
	Role    AccessRole `json:"role"`
	Domains []string   `json:"domains,omitempty"` // paths from the root of the store; empty for the whole store
	Created time.Time  `json:"created"`
	Expires time.Time  `json:"expires,omitzero"`
	Hash    string     `json:"sha256,omitempty"` // of the secret, in hexadecimal
}

// The name of the last option keeps the hash out of the audit log.
func (t *AccessToken) params() []param {
	domains := codec[[]string]{
		func(list []string) string { return strings.Join(list, ",") },
		func(s string) ([]string, error) { return strings.Split(s, ","), nil },
	}
	expiry := codec[time.Time]{
		func(t time.Time) string { return t.UTC().Format(time.RFC3339) },
		func(s string) (time.Time, error) {
			t, err := time.Parse(time.RFC3339, s)
			if err != nil {
				return t, invalid("expiry %q: must be a time in the format of RFC 3339", s)
			}
			return t, nil
		},
	}
	limit := optionalArg(&t.Domains, domains, len(t.Domains) > 0)
	limit.option = "domains"
	return []param{
		arg(&t.Name, text), option("role", &t.Role, textOf[AccessRole]()), limit,
		option("expires", &t.Expires, expiry), option("secret-hash", &t.Hash, text),
	}
}

var tokenName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$`)

// Check fails with objstore.Invalid unless the token may be created.
func (t AccessToken) Check() error {
	switch hash, err := hex.DecodeString(t.Hash); {
	case strings.HasPrefix(t.Name, SecretPrefix):
		return invalid("a token's name must not begin with %s, as the tokens themselves do", SecretPrefix)
	case !tokenName.MatchString(t.Name):
		return invalid("token name %q: must be up to 64 letters, digits and the characters . _ @ -, and begin with a letter or digit", t.Name)
	case t.Name == FileTokenName:
		return invalid("the name %q stands for the token in a dashboard's own file; choose another", t.Name)
	case !t.Role.Includes(RoleViewer):
		return invalid("role %q: must be viewer, helpdesk or admin", t.Role)
	case err != nil || len(hash) != 32:
		return invalid("the token's hash is not a SHA-256")
	}
	for _, domain := range t.Domains {
		isBad := func(name string) bool { return objstore.CheckName(name) != nil }
		if slices.ContainsFunc(strings.Split(domain, "/"), isBad) || strings.ContainsAny(domain, ", ") {
			return invalid("domain %q: must be a directory below the mount point, such as example.org", domain)
		}
	}
	return nil
}

// AccessFormat is the version of AccessTokens. A field that restricts a token needs a new one.
const AccessFormat = 1

// AccessTokens is the stored record of all tokens. Its zero value has none.
type AccessTokens struct {
	Format int           `json:"format"`
	Tokens []AccessToken `json:"tokens"` // by name
}

func (r *AccessTokens) params() []param { return document("secret-hashes", r) }

// AccessTokens returns all tokens for a copy of the store. A monitor of release 0.7 refuses the command, and has none.
func (c Sender) AccessTokens(ctx context.Context) (AccessTokens, error) {
	all, err := AccessList.Call(ctx, c, None{})
	if errors.Is(err, objstore.Invalid) || errors.Is(err, objstore.NotPermitted) {
		return AccessTokens{}, nil
	}
	return all, err
}
