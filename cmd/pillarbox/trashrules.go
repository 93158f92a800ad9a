package main

import (
	"cmp"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/trash"
	"pillarbox/internal/terminal"
	"pillarbox/mon"
	"pillarbox/objstore"
)

func trashRuleCommands() []*cli.Command {
	const cluster = " In a cluster, this needs the admin's credentials (--conf)."
	yes := func() cli.Flag {
		return &cli.BoolFlag{Name: "yes", Usage: "confirm that a shorter retention removes mail from the trash"}
	}
	return []*cli.Command{
		{
			Name: "get", Usage: "show the retention that applies at a path, and the rules below it", ArgsUsage: "PATH",
			Flags: []cli.Flag{formatFlag()}, Action: withTrashSettings(getRetention, "PATH"),
		},
		{
			Name: "set", Usage: "set how long the store, a domain or an account keeps deleted mail", ArgsUsage: "PATH RETENTION",
			Description: "RETENTION is a duration such as 36h or 30d, or off. It also applies to mail that is already in the trash." + cluster,
			Flags:       adminFlags(yes(), forceFlag()), Action: withTrashSettings(setRetention, "PATH", "RETENTION"),
		},
		{
			Name: "unset", Usage: "remove the retention rule of a path, so that the rule above it applies", ArgsUsage: "PATH",
			Description: "The rule above also applies to mail that is already in the trash." + cluster,
			Flags:       adminFlags(yes()), Action: withTrashSettings(unsetRetention, "PATH"),
		},
	}
}

func withTrashSettings(run func(*cli.Context, *trash.Mount, trash.Settings) error, names ...string) cli.ActionFunc {
	return func(c *cli.Context) error {
		args, err := operands(c, names...)
		if err != nil {
			return err
		}
		m, err := trash.Open(args[0])
		if err != nil {
			return err
		}
		defer m.Close()
		s, err := m.Settings(c.Context)
		if err != nil {
			return err
		}
		return run(c, m, s)
	}
}

func getRetention(c *cli.Context, _ *trash.Mount, s trash.Settings) error {
	return show(c, s.Applicable, func(w io.Writer) error {
		t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		_, _ = fmt.Fprintln(t, "RETENTION\tSET ON")
		for _, r := range s.Applicable {
			path := terminal.Quote(r.Path)
			if r.Removed {
				path += " (removed)"
			}
			_, _ = fmt.Fprintf(t, "%s\t%s\n", formatRetention(r.Retention()), path)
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

func setRetention(c *cli.Context, m *trash.Mount, s trash.Settings) error {
	value := c.Args().Get(1)
	retention, ok := parseSpan(value)
	if value != off && (!ok || retention < time.Second || retention > objstore.MaxTrashRetention) {
		return usageError("retention %q: must be a duration from 1s to %s, such as 36h or 30d, or off", value, formatRetention(objstore.MaxTrashRetention))
	}
	change, err := s.Set(retention)
	if err != nil {
		return err
	}
	return changeTrashRules(c, m, s, change)
}

func unsetRetention(c *cli.Context, m *trash.Mount, s trash.Settings) error {
	change, err := s.Unset()
	if err != nil {
		return err
	}
	return changeTrashRules(c, m, s, change)
}

func changeTrashRules(c *cli.Context, m *trash.Mount, s trash.Settings, change trash.RuleChange) (err error) {
	if change.Shortens && !c.Bool("yes") {
		older, err := m.Purge(c.Context, trash.Period{Until: time.Now().Add(-change.Retention)}, true)
		if err != nil {
			return err
		}
		if older.Files > 0 {
			return usageError("the retention %s can permanently remove files that are in the trash now: %d; add --yes to confirm",
				formatRetention(change.Retention), older.Files)
		}
	}
	if change.Words != nil {
		if err := sendRule(c, m, s, change.Words); err != nil {
			return err
		}
	}
	if s, err = m.Settings(c.Context); err != nil {
		return err
	}
	return getRetention(c, m, s)
}

func sendRule(c *cli.Context, m *trash.Mount, s trash.Settings, words []string) error {
	if s.SingleNode {
		r, err := adminapi.Command.Call(c.Context, m.Target, adminapi.CommandRequest{Words: words})
		return cmp.Or(err, r.Err())
	}
	var cm objstore.Map
	if err := askMons(c, []string{"map"}, nil, &cm); err != nil {
		return err
	}
	if cm.FSID != s.FSID {
		return usageError("the credentials in %s belong to another cluster than the mount; see --conf", c.String("conf"))
	}
	return askMons(c, words, map[string]string{"force": fmt.Sprint(c.Bool("force"))}, &mon.Changed{})
}
