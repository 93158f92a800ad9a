package main

import (
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/setup"
)

func leaveCommand() *cli.Command {
	return &cli.Command{
		Name: "leave", Usage: "stop this host's mount for good, and let its mail servers run without it",
		Description: "Run it after 'pillarbox migrate --back', or on a host that only forwards its mail. It refuses while a mail server of this host needs the store. " +
			"It removes the mail servers' dependence on the mount, the mount point and, on a server, the mount's credentials. " +
			"It deletes no mail, and the monitor and the OSDs keep running. Repeat the command after a failure.",
		Flags: append(planFlags(),
			&cli.BoolFlag{Name: "force", Usage: "continue although a check fails; a mail server that still uses the store may then bounce mail"},
			&cli.BoolFlag{Name: "uninstall", Hidden: true, Usage: "for the package's scripts: leave if that is safe, and otherwise stop the mail servers"}),
		Action: withOperands(func(c *cli.Context, _ []string) (err error) {
			var plan *setup.Plan
			if c.Bool("uninstall") {
				plan, err = setup.PrepareUninstall(c.Context, setupEnv(c))
			} else {
				plan, err = setup.PrepareLeaving(c.Context, setupEnv(c), c.Bool("force"))
			}
			if err != nil {
				return err
			}
			return runPlan(c, plan)
		}),
	}
}
