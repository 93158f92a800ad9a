package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/units"
	"pillarbox/internal/ops/access"
	"pillarbox/mon/monapi"
)

func accessCommand() *cli.Command {
	return &cli.Command{Name: "access", Usage: "manage the named tokens for the dashboard and its API", Subcommands: []*cli.Command{
		onStore(&cli.Command{
			Name: "create", Usage: "create a token, and print it once", ArgsUsage: "NAME",
			Description: "A viewer sees health, usage and quotas. A helpdesk also sees deleted mail, restores it and sets quotas. " +
				"An admin also creates, renames, removes, rolls back and exports accounts. The store keeps only the token's hash. The audit log shows NAME.",
			Flags: adminFlags(
				&cli.StringFlag{Name: "role", Usage: "`ROLE` of the token: viewer, helpdesk or admin"},
				&cli.StringSliceFlag{Name: "domain", Usage: "limit the token to the `DIRECTORY` of a domain, such as example.org; repeat for each one", DefaultText: "the whole store"},
				&cli.StringFlag{Name: "expires", Usage: "end the token after a `TIME` such as 90d, or at the start of a day such as 2027-06-30", DefaultText: "never"}),
			Before: needs("role"),
			Action: createAccessToken,
		}),
		onStore(&cli.Command{Name: "ls", Usage: "list the tokens", Flags: adminFlags(), Action: noOperands(listAccessTokens)}),
		onStore(&cli.Command{
			Name: "revoke", Usage: "end a token and its logins on every server", ArgsUsage: "NAME", Flags: adminFlags(),
			Description: "Jobs that the token has started continue.",
			Action:      revokeAccessToken,
		}),
	}}
}

// parseExpiry returns the zero time without --expires.
func parseExpiry(c *cli.Context, now time.Time) (time.Time, error) {
	text := c.String("expires")
	if !c.IsSet("expires") {
		return time.Time{}, nil
	}
	if months, minutes, ambiguous := units.Readings(text); ambiguous {
		return time.Time{}, usageError("--expires %q is ambiguous; write %s or %s", text, months, minutes)
	}
	if span, ok := units.ParseSpan(text); ok {
		return now.Add(span).Truncate(time.Second), nil
	}
	if at, ok := units.ParseTime(text, now); ok && at.After(now) {
		return at, nil
	}
	return time.Time{}, usageError("--expires %q: must be a duration such as 90d, or a date in the future", text)
}

func createAccessToken(c *cli.Context) error {
	args, err := operands(c, "NAME")
	if err != nil {
		return err
	}
	secret := access.NewSecret()
	expires, err := parseExpiry(c, time.Now())
	if err != nil {
		return err
	}
	t := monapi.AccessToken{Name: args[0], Role: monapi.AccessRole(c.String("role")), Domains: c.StringSlice("domain"), Expires: expires, Hash: access.Hash(secret)}
	if c.IsSet("domain") && len(t.Domains) == 0 { // an unset variable in a script must not open the whole store
		t.Domains = []string{""}
	}
	if err := t.Check(); err != nil {
		return usageError("%w", err)
	}
	if err := withAdmin(c, func(s *admin.Store) error { return monapi.AccessCreate.Send(c.Context, s.Command, t) }); err != nil {
		return err
	}
	return showText(c, struct {
		Name  string `json:"name"`
		Token string `json:"token"`
	}{t.Name, secret}, secret+"\n")
}

func listAccessTokens(c *cli.Context) error {
	tokens := []monapi.AccessToken{}
	err := withAdmin(c, func(s *admin.Store) error {
		all, err := monapi.AccessList.Call(c.Context, s.Command, monapi.None{})
		for _, t := range all.Tokens {
			t.Hash = ""
			tokens = append(tokens, t)
		}
		return err
	})
	if err != nil {
		return err
	}
	return show(c, tokens, func(w io.Writer) error {
		return writeRows(w, []string{"NAME", "ROLE", "DOMAINS", "CREATED", "EXPIRES"}, tokens, func(t monapi.AccessToken) []string {
			hasExpired := !t.Expires.IsZero() && t.Expires.Before(time.Now())
			expires := cmp.Or(timeCell(t.Expires, time.DateTime), "never") + when(hasExpired, " (expired)")
			return []string{t.Name, string(t.Role), cmp.Or(strings.Join(t.Domains, ","), "(all)"), timeCell(t.Created, time.DateTime), expires}
		})
	})
}

func revokeAccessToken(c *cli.Context) error {
	args, err := operands(c, "NAME")
	if err != nil {
		return err
	}
	if strings.HasPrefix(args[0], monapi.SecretPrefix) { // it must not reach the audit log
		return usageError("give the token's name, and not the token; see 'pillarbox access ls'")
	}
	if err := withAdmin(c, func(s *admin.Store) error {
		return monapi.AccessRevoke.Send(c.Context, s.Command, monapi.ID{ID: args[0]})
	}); err != nil {
		return err
	}
	return showText(c, monapi.None{}, fmt.Sprintf("revoked the token %s\n", args[0]))
}
