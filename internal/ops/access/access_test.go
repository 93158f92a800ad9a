package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func grantOf(role monapi.AccessRole, domains ...string) Grant {
	return Grant{AccessToken: monapi.AccessToken{Name: "t", Role: role, Domains: domains}}
}

func TestRoles(t *testing.T) {
	viewer := []Action{ViewHealth, ViewUsage}
	helpdesk := append([]Action{ViewMail, RestoreMail, SetQuota}, viewer...)
	admin := append([]Action{ManageAccounts, RollBack, Export}, helpdesk...)
	unconfirmed := grantOf(monapi.RoleAdmin)
	unconfirmed.Unconfirmed = true
	for _, c := range []struct {
		grant Grant
		may   []Action
	}{
		{Grant{}, nil},
		{grantOf("root"), nil},
		{grantOf(monapi.RoleViewer, "a"), viewer},
		{grantOf(monapi.RoleHelpdesk, "a"), helpdesk},
		{grantOf(monapi.RoleAdmin, "a"), admin},
		{grantOf(monapi.RoleViewer), append([]Action{ViewStore}, viewer...)},
		{grantOf(monapi.RoleHelpdesk), append([]Action{ViewStore, SetDomainQuota}, helpdesk...)},
		{grantOf(monapi.RoleAdmin), append([]Action{ViewStore, SetDomainQuota, RenameDomain, ChooseOwner}, admin...)},
		{unconfirmed, []Action{ViewHealth, ViewStore}},
	} {
		for _, a := range append(slices.Collect(maps.Keys(rules)), "do something unknown") {
			if err := c.grant.Allow(a, "a/x"); (err == nil) != slices.Contains(c.may, a) {
				t.Errorf("%+v, %s: %v", c.grant, a, err)
			}
		}
	}
}

func TestCovers(t *testing.T) {
	g := grantOf(monapi.RoleAdmin, "a.example", "hosts/c.example")
	for path, want := range map[string]bool{
		"a.example": true, "a.example/x": true, "a.example/h/x": true, "hosts/c.example/x": true, "x@a.example": true,
		"": false, ".": false, "hosts": false, "/a.example/x": false, "A.example/x": false, "a.example.net/x": false, "xa.example/x": false,
		"a.example/../b.example/y": false, "b.example/x@a.example": false, "x@b.a.example": false,
	} {
		if g.Covers(path) != want {
			t.Errorf("%q is covered: %v", path, !want)
		}
	}
}

func TestConceal(t *testing.T) {
	g := grantOf(monapi.RoleAdmin, "a.example")
	for text, shown := range map[string]bool{
		"the quota is below the usage":                            true,
		`"/mail/a.example/x/Maildir/.Sent Items" is missing`:      true,
		"open /mail/a.example/x: denied for x@a.example.":         true,
		`renamed to "/mail/b.example/x"; restore that path`:       false,
		"rename /mail/a.example/x /mail/b.example/x: file exists": false,
		"comparing /b.example/y":                                  false,
		"doveadm(y@b.example): Error":                             false,
		`"/mail/a.example/../b.example"`:                          false,
		`an open " quote /mail/b.example/y`:                       false,
		"/backup/mail: no such directory":                         false,
	} {
		if got := g.Conceal(text, "/mail"); (got == text) != shown || !shown && got != Concealed {
			t.Errorf("%q became %q", text, got)
		}
		if got := grantOf(monapi.RoleViewer).Conceal(text, "/mail"); got != text {
			t.Errorf("for the whole store, %q became %q", text, got)
		}
	}
}

// A user chooses the names of his folders, and an error quotes them.
func FuzzConceal(f *testing.F) {
	f.Add(`.Sent" Items\`, "; restore it")
	f.Fuzz(func(t *testing.T, folder, after string) {
		text := fmt.Sprintf("%q is now %q %s", "/mail/a.example/x/"+folder, "/mail/b.example/y", after)
		if got := grantOf(monapi.RoleAdmin, "a.example").Conceal(text, "/mail"); got != Concealed {
			t.Errorf("%q is shown", got)
		}
	})
}

// monitors responds to monapi.AccessFind.
type monitors struct {
	tokens map[string]*monapi.AccessToken
	down   bool
}

func (m *monitors) send(_ context.Context, words []string, _ map[string]string, reply any) error {
	if m.down {
		return errors.New("s1.internal does not respond")
	}
	encoded, err := json.Marshal(m.tokens[words[len(words)-1]])
	return errors.Join(err, json.Unmarshal(encoded, reply))
}

func TestAuthenticator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &monitors{tokens: map[string]*monapi.AccessToken{Hash("anna"): {Name: "anna"}, Hash("brief"): {Name: "brief", Expires: time.Now().Add(time.Hour)}}}
		a := NewAuthenticator(m.send, "file")
		expect := func(secret string, want error) Grant {
			t.Helper()
			g, err := a.Check(t.Context(), Hash(secret), "192.0.2.1")
			if !errors.Is(err, want) || err != nil && (g.Name != "" || strings.Contains(err.Error(), "s1.internal")) {
				t.Fatalf("%s: got %+v and %v, want %v", secret, g, err, want)
			}
			return g
		}
		expect("anna", nil)
		expect("brief", nil)
		expect(Hash("anna"), ErrBadToken) // a stolen record is no token

		m.down = true
		if !expect("anna", nil).Unconfirmed || expect("file", nil).Unconfirmed {
			t.Error("only a named token depends on the monitors")
		}
		expect("other", objstore.Unavailable)
		time.Sleep(time.Hour)
		expect("brief", ErrBadToken)
		time.Sleep(unconfirmedFor)
		expect("anna", objstore.Unavailable)

		m.down = false
		for range 50 {
			expect("guess", ErrBadToken)
		}
		expect("guess", ErrTooOften)
		expect("anna", nil)
		delete(m.tokens, Hash("anna"))
		expect("anna", ErrBadToken)
		for range 200 {
			expect("file", nil)
		}
		expect("file", ErrTooOften)
		time.Sleep(time.Second)
		expect("file", nil)
	})
}
