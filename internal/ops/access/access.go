// Package access decides what the holder of a token may do and learn. It is the only place
// that does so, for the dashboard's pages and for its API.
//
// An Authenticator turns a secret into a Grant. Grant.Allow judges each action by the
// names in the request alone, before anything looks at the store, so a refusal reveals
// nothing. Grant.Conceal filters the texts that the store's own errors bring along.
package access

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// ErrForbidden marks a refusal of Grant.Allow.
var ErrForbidden = errors.New("permission denied")

// Action is something that a token may be allowed to do. Its value completes "may not ...".
type Action string

// The actions.
const (
	ViewHealth     Action = "see health"
	ViewStore      Action = "see the hosts, pools and load of the store"
	ViewUsage      Action = "see usage and quotas"
	ViewMail       Action = "see deleted mail"
	RestoreMail    Action = "restore mail"
	SetQuota       Action = "set quotas"
	SetDomainQuota Action = "set the quota of a domain"
	ManageAccounts Action = "create, rename or remove accounts"
	ChooseOwner    Action = "choose the owner of a home"
	RenameDomain   Action = "rename a domain"
	RollBack       Action = "roll back accounts"
	Export         Action = "export mail"
)

type rule struct {
	role       monapi.AccessRole
	wholeStore bool // a token with domains may not do it
}

var rules = map[Action]rule{
	ViewHealth:     {role: monapi.RoleViewer},
	ViewStore:      {role: monapi.RoleViewer, wholeStore: true},
	ViewUsage:      {role: monapi.RoleViewer},
	ViewMail:       {role: monapi.RoleHelpdesk},
	RestoreMail:    {role: monapi.RoleHelpdesk},
	SetQuota:       {role: monapi.RoleHelpdesk},
	SetDomainQuota: {role: monapi.RoleHelpdesk, wholeStore: true}, // it is the provider's limit for that customer
	ManageAccounts: {role: monapi.RoleAdmin},
	ChooseOwner:    {role: monapi.RoleAdmin, wholeStore: true}, // the host's users are not a customer's
	RenameDomain:   {role: monapi.RoleAdmin, wholeStore: true},
	RollBack:       {role: monapi.RoleAdmin},
	Export:         {role: monapi.RoleAdmin},
}

// Grant is the authority of a valid token. The zero value allows nothing.
type Grant struct {
	monapi.AccessToken
	// Unconfirmed means that the monitors do not respond, so the token may have been revoked.
	Unconfirmed bool
}

// WholeStore reports whether the token is not limited to domains.
func (g Grant) WholeStore() bool { return len(g.Domains) == 0 }

// Allow fails unless the token may take an action on all the paths, which lead from the root of the store.
// The caller must not follow a symbolic link in them.
func (g Grant) Allow(a Action, paths ...string) error {
	switch r := rules[a]; {
	case !g.Role.Includes(r.role):
		return fmt.Errorf("%w: the token %q has the role %s, which may not %s", ErrForbidden, g.Name, g.Role, a)
	case r.wholeStore && !g.WholeStore():
		return fmt.Errorf("%w: the token %q is limited to domains, so it may not %s", ErrForbidden, g.Name, a)
	}
	for _, path := range paths {
		if !g.Covers(path) {
			return fmt.Errorf("%w: %q is outside the domains of the token %q", ErrForbidden, path, g.Name)
		}
	}
	if showsOutage := a == ViewHealth || a == ViewStore; g.Unconfirmed && !showsOutage {
		return objstore.Unavailable.Errorf("the monitors do not respond, so the token %q cannot be checked, and may only see health", g.Name)
	}
	return nil
}

// May reports whether Allow would succeed.
func (g Grant) May(a Action, paths ...string) bool { return g.Allow(a, paths...) == nil }

// Covers reports whether a path is one of the token's domains, or lies below one.
// A home at the top of the store, such as alice@example.org, belongs to the domain in its name.
func (g Grant) Covers(path string) bool {
	if g.WholeStore() {
		return true
	}
	names := strings.Split(path, "/")
	if slices.Contains(names, "..") {
		return false
	}
	return slices.ContainsFunc(g.Domains, func(domain string) bool {
		return path == domain || strings.HasPrefix(path, domain+"/") || strings.HasSuffix(names[0], "@"+domain)
	})
}
