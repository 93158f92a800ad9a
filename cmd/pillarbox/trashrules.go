package main

import (
	"io"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/units"
	"pillarbox/objstore"
)

func trashRuleCommands() []*cli.Command {
	const cluster = " In a cluster, this needs an admin's credentials: the mount's, or those of --conf."
	return []*cli.Command{
		{
			Name: "rules", Aliases: []string{"get"}, Usage: "show the retention that applies at a path, and the rules below it", ArgsUsage: "[PATH]",
			Flags: reportFlags(), Action: withRules(getRetention),
		},
		{
			Name: "set", Usage: "set how long the store, a domain or an account keeps deleted mail", ArgsUsage: "PATH RETENTION",
			Description: "RETENTION is a duration such as 36h or 30d, forever, or off. It also applies to mail that is already in the trash." + cluster,
			Flags:       adminFlags(shortenNowFlag()), Action: withRules(namingPending(setRetention), "PATH", "RETENTION"),
		},
		{
			Name: "rm", Aliases: []string{"unset"}, Usage: "remove the retention rule of a path, so that the rule above it applies", ArgsUsage: "PATH",
			Description: "The rule above also applies to mail that is already in the trash." + cluster,
			Flags:       adminFlags(shortenNowFlag()), Action: withRules(namingPending(unsetRetention), "PATH"),
		},
	}
}

func getRetention(c *cli.Context, s *admin.Store) error {
	rules, err := s.TrashRules(c.Context)
	if err != nil {
		return err
	}
	return show(c, rules, func(w io.Writer) error {
		return writeRows(w, []string{"RETENTION", "SET ON"}, rules, func(r admin.TrashRule) []string {
			return []string{units.Retention(r.Retention()), rulePath(r.RulePlace)}
		})
	})
}

func setRetention(c *cli.Context, s *admin.Store) error {
	retention, err := parseLong(c, "retention", c.Args().Get(1), objstore.MaxTrashRetention)
	if err != nil {
		return err
	}
	if err := s.SetRetention(c.Context, retention, ruleOptions(c)); err != nil {
		return err
	}
	return getRetention(c, s)
}

func unsetRetention(c *cli.Context, s *admin.Store) error {
	if err := s.RemoveRetention(c.Context, ruleOptions(c)); err != nil {
		return err
	}
	return getRetention(c, s)
}
