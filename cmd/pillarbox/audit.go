package main

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/user"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
	"pillarbox/mon/monapi"
)

func auditCommand() *cli.Command {
	return &cli.Command{Name: "audit", Usage: "show the log of admin changes", Subcommands: []*cli.Command{onStore(&cli.Command{
		Name: "ls", Usage: "list who changed what and when, oldest first",
		Flags: append(reportFlags(),
			&cli.StringFlag{Name: "since", Usage: "list changes at or after `TIME`: an age such as 1h or 2d, or \"2026-03-01 14:30\""},
			&cli.UintFlag{Name: "last", Usage: "list only the newest `N` changes", DefaultText: "all"},
		),
		Action: noOperands(listAudit),
	})}}
}

func listAudit(c *cli.Context) error {
	since, err := parseTime("since", c.String("since"), time.Now())
	if err != nil {
		return err
	}
	entries, err := query(c, selector(c), func(s *admin.Store, ctx context.Context) ([]monapi.AuditEntry, error) {
		return monapi.Sender(s.Command).AuditLog(ctx, since, int(c.Uint("last")))
	})
	if err != nil {
		return err
	}
	return show(c, entries, func(w io.Writer) error {
		return writeRows(w, []string{"TIME", "NAME", "FROM", "USER", "RESULT", "COMMAND"}, entries, func(e monapi.AuditEntry) []string {
			return []string{timeCell(e.Time, time.DateTime), e.Name, e.Addr, e.User, string(e.Result), auditText(e.Command)}
		})
	})
}

// invokingUser names the person who runs this command, as USER@HOST.
func invokingUser() string {
	if actor := os.Getenv(audit.ActorVariable); actor != "" {
		return actor
	}
	name := os.Getenv("SUDO_USER")
	if name == "" {
		name = "uid " + strconv.Itoa(os.Getuid())
		if u, err := user.Current(); err == nil {
			name = u.Username
		}
	}
	host, _ := os.Hostname()
	return name + "@" + cmp.Or(host, "unknown")
}

// audited wraps a command that changes a store without the monitors. Its last operand is a
// path on the mount that records the change. Usage errors change nothing, and are left out.
func audited(command audit.Command, action cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		err := action(c)
		if c.NArg() == 0 || err != nil && exitCode(err) == exitUsage {
			return err
		}
		args := c.Args().Slice()
		path, unresolved := mountpoint.Resolve(args[len(args)-1])
		if unresolved != nil {
			return err
		}
		text := slices.Concat(args[:len(args)-1], []string{path})
		if c.Bool("off") {
			text = append(text, "--off")
		}
		adminapi.Record(c.Context, adminapi.MountOf(path), err, command, text...)
		return err
	}
}
