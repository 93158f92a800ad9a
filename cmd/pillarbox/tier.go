package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/units"
	"pillarbox/objstore"
)

func tierCommand() *cli.Command {
	const cluster = " In a cluster, this needs an admin's credentials: the mount's, or those of --conf."
	return &cli.Command{
		Name: "tier", Usage: "move mail to a cold pool by age",
		Description: "PATH is the mount point, a domain or an account on a mount. The nearest rule above an account applies.",
		Subcommands: []*cli.Command{
			{
				Name: "ls", Usage: "show the rule that applies at a path, and the rules below it", ArgsUsage: "[PATH]",
				Flags: reportFlags(), Action: withRules(listTierRules),
			},
			{
				Name: "set", Usage: "move files to a pool once they have been unmodified for some time", ArgsUsage: "PATH POOL AGE | PATH off",
				Description: "AGE is a duration such as 36h or 30d. Mounts and gateways move the files in the background. " +
					"Only encrypted accounts move to an external pool. With off, files stay where they are, also the small files of buckets and very large accounts." + cluster,
				Flags: adminFlags(&cli.BoolFlag{Name: "yes", Usage: "confirm that log shipping covers mail in a pool on OSDs only with --ship-bodies on"}),
				Action: func(c *cli.Context) error {
					if c.NArg() == 2 && units.IsOff(c.Args().Get(1)) {
						return withRules(setTierRule, "PATH", off)(c)
					}
					return withRules(setTierRule, "PATH", "POOL", "AGE")(c)
				},
			},
			{
				Name: "rm", Aliases: []string{"unset"}, Usage: "remove the rule of a path, so that the rule above it applies", ArgsUsage: "PATH",
				Description: "Files do not move back." + cluster,
				Flags:       adminFlags(), Action: withRules(unsetTierRule, "PATH"),
			},
		},
	}
}

func listTierRules(c *cli.Context, s *admin.Store) error {
	rules, err := s.TierRules(c.Context)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(rules, func(r admin.TierRule) bool { return r.External }) {
		_, _ = fmt.Fprintln(c.App.ErrWriter, "note: only encrypted accounts move to an external pool")
	}
	if slices.ContainsFunc(rules, func(r admin.TierRule) bool { return r.Unshipped }) {
		_, _ = fmt.Fprintln(c.App.ErrWriter, "warning: log shipping covers mail that has moved to a pool on OSDs only with --ship-bodies on")
	}
	return show(c, rules, func(w io.Writer) error {
		return writeRows(w, []string{"AGE", "POOL", "SET ON"}, rules, func(r admin.TierRule) []string {
			age := units.Retention(time.Duration(r.Seconds) * time.Second)
			if r.Default {
				age += " (no rule)"
			}
			if r.SmallOnly {
				age += " (small bodies only)"
			}
			return []string{age, terminal.Quote(r.Pool), rulePath(r.RulePlace)}
		})
	})
}

func setTierRule(c *cli.Context, s *admin.Store) error {
	age, err := parseLong(c, "age", c.Args().Get(c.NArg()-1), objstore.MaxTierAge)
	if err != nil {
		return err
	}
	if err := s.SetTier(c.Context, c.Args().Get(1), age, ruleOptions(c)); err != nil {
		return err
	}
	return listTierRules(c, s)
}

func unsetTierRule(c *cli.Context, s *admin.Store) error {
	if err := s.RemoveTier(c.Context); err != nil {
		return err
	}
	return listTierRules(c, s)
}
