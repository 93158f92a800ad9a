package main

import (
	"cmp"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/terminal"
	"pillarbox/cmd/internal/trash"
	"pillarbox/mon"
	"pillarbox/objstore"
)

func trashRuleCommands() []*cli.Command {
	const cluster = " In a cluster, this needs the admin's credentials (--conf)."
	return []*cli.Command{
		{
			Name: "get", Usage: "show the retention that applies at a path, and the rules below it", ArgsUsage: "PATH",
			Flags: []cli.Flag{formatFlag()}, Action: withTrashSettings(getRetention, "PATH"),
		},
		{
			Name: "set", Usage: "set how long the store, a domain or an account keeps deleted mail", ArgsUsage: "PATH RETENTION",
			Description: "RETENTION is a duration such as 36h or 30d, or off. It also applies to mail that is already in the trash." + cluster,
			Flags:       adminFlags(forceFlag()), Action: withTrashSettings(setRetention, "PATH", "RETENTION"),
		},
		{
			Name: "unset", Usage: "remove the retention rule of a path, so that the rule above it applies", ArgsUsage: "PATH",
			Description: "Without a rule for the mount point, the trash is off." + cluster,
			Flags:       adminFlags(), Action: withTrashSettings(unsetRetention, "PATH"),
		},
	}
}

func withTrashSettings(run func(*cli.Context, trash.Settings) error, names ...string) cli.ActionFunc {
	return func(c *cli.Context) error {
		args, err := operands(c, names...)
		if err != nil {
			return err
		}
		s, err := trash.ReadSettings(c.Context, args[0])
		if err != nil {
			return err
		}
		return run(c, s)
	}
}

func getRetention(c *cli.Context, s trash.Settings) error {
	rules := s.Applicable()
	return show(c, rules, func(w io.Writer) error {
		t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(t, "RETENTION\tSET ON")
		for _, r := range rules {
			fmt.Fprintf(t, "%s\t%s\n", formatRetention(r.Retention()), terminal.Quote(r.Path))
		}
		return t.Flush()
	})
}

func formatRetention(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d == 0:
		return off
	case d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	}
	return d.String()
}

func setRetention(c *cli.Context, s trash.Settings) error {
	value := c.Args().Get(1)
	retention, ok := parseSpan(value)
	if value != off && (!ok || retention < time.Second || retention > objstore.MaxTrashRetention) {
		return usageError("retention %q: must be a duration from 1s to %s, such as 36h or 30d, or off", value, formatRetention(objstore.MaxTrashRetention))
	}
	words, err := s.SetCommand(retention)
	if err != nil {
		return err
	}
	return changeTrashRules(c, s, words)
}

func unsetRetention(c *cli.Context, s trash.Settings) error {
	return changeTrashRules(c, s, s.UnsetCommand())
}

func changeTrashRules(c *cli.Context, s trash.Settings, words []string) error {
	if s.SingleNode {
		r, err := adminapi.Command.Call(c.Context, s.Target, adminapi.CommandRequest{Words: words})
		if err := cmp.Or(err, r.Err()); err != nil {
			return err
		}
	} else {
		var cm objstore.Map
		if err := askMons(c, []string{"map"}, nil, &cm); err != nil {
			return err
		}
		if cm.FSID != s.FSID {
			return usageError("the credentials in %s belong to another cluster than the mount; see --conf", c.String("conf"))
		}
		if err := askMons(c, words, map[string]string{"force": fmt.Sprint(c.Bool("force"))}, &mon.Changed{}); err != nil {
			return err
		}
	}
	return withTrashSettings(getRetention, c.Args().Slice()...)(c)
}
