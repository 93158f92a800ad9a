package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/tiering"
	"pillarbox/cmd/internal/trash"
	"pillarbox/internal/terminal"
	"pillarbox/objstore"
)

func tierCommand() *cli.Command {
	const cluster = " In a cluster, this needs the admin's credentials (--conf)."
	return &cli.Command{
		Name: "tier", Usage: "move mail to a cold pool by age",
		Description: "PATH is the mount point, a domain or an account on a mount. The nearest rule above an account applies.",
		Subcommands: []*cli.Command{
			{
				Name: "ls", Usage: "show the rule that applies at a path, and the rules below it", ArgsUsage: "PATH",
				Flags: []cli.Flag{formatFlag()}, Action: withTrashSettings(listTierRules, "PATH"),
			},
			{
				Name: "set", Usage: "move files to a pool once they have been unmodified for some time", ArgsUsage: "PATH POOL AGE | PATH off",
				Description: "AGE is a duration such as 36h or 30d. Mounts and gateways move the files in the background. " +
					"Only encrypted accounts move to an external pool. With off, files stay where they are." + cluster,
				Flags: adminFlags(forceFlag(), &cli.BoolFlag{Name: "yes", Usage: "confirm that log shipping covers mail in a pool on OSDs only with --ship-bodies on"}),
				Action: func(c *cli.Context) error {
					if c.NArg() == 2 && c.Args().Get(1) == off {
						return withTrashSettings(setTierRule, "PATH", off)(c)
					}
					return withTrashSettings(setTierRule, "PATH", "POOL", "AGE")(c)
				},
			},
			{
				Name: "unset", Usage: "remove the rule of a path, so that the rule above it applies", ArgsUsage: "PATH",
				Description: "Files do not move back." + cluster,
				Flags:       adminFlags(), Action: withTrashSettings(unsetTierRule, "PATH"),
			},
		},
	}
}

func listTierRules(c *cli.Context, m *trash.Mount, s trash.Settings) error {
	rules, err := tiering.Applicable(c.Context, m, s)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(rules, func(r tiering.Rule) bool { return r.External }) {
		_, _ = fmt.Fprintln(c.App.ErrWriter, "note: only encrypted accounts move to an external pool")
	}
	if slices.ContainsFunc(rules, func(r tiering.Rule) bool { return r.Unshipped }) {
		_, _ = fmt.Fprintln(c.App.ErrWriter, "warning: log shipping covers mail that has moved to a pool on OSDs only with --ship-bodies on")
	}
	return show(c, rules, func(w io.Writer) error {
		t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		_, _ = fmt.Fprintln(t, "AGE\tPOOL\tSET ON")
		for _, r := range rules {
			path := terminal.Quote(r.Path)
			if r.Removed {
				path += " (removed)"
			}
			_, _ = fmt.Fprintf(t, "%s\t%s\t%s\n", formatRetention(time.Duration(r.Seconds)*time.Second), terminal.Quote(cmp.Or(r.Pool, "-")), path)
		}
		return t.Flush()
	})
}

func setTierRule(c *cli.Context, m *trash.Mount, s trash.Settings) error {
	value := c.Args().Get(c.NArg() - 1)
	age, ok := parseSpan(value)
	if value != off && (!ok || age < time.Second || age > objstore.MaxTierAge) {
		return usageError("age %q: must be a duration from 1s to %s, such as 36h or 30d, or off", value, formatRetention(objstore.MaxTierAge))
	}
	pool := c.Args().Get(1)
	words, err := tiering.Set(s, pool, age)
	if err != nil {
		return err
	}
	if age > 0 && !c.Bool("yes") {
		if unshipped, err := tiering.Unshipped(c.Context, m, pool); err != nil {
			return err
		} else if unshipped {
			return usageError("a rebuild can restore mail that has moved to pool %q only if log shipping runs with --ship-bodies on; check that and add --yes, or name an external pool", pool)
		}
	}
	if err := sendRule(c, m, s, words); err != nil {
		return err
	}
	return listTierRules(c, m, s)
}

func unsetTierRule(c *cli.Context, m *trash.Mount, s trash.Settings) error {
	rules, err := tiering.Applicable(c.Context, m, s)
	if err != nil {
		return err
	}
	if words := tiering.Unset(m, rules); words != nil {
		if err := sendRule(c, m, s, words); err != nil {
			return err
		}
	}
	return listTierRules(c, m, s)
}
