package main

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/dashboard"
	"pillarbox/internal/daemon"
)

const dashboardTable = "dashboard"

func dashboardCommand() *cli.Command {
	return &cli.Command{
		Name: "dashboard", Usage: "serve a web dashboard and an API for a single-node store or a cluster", ArgsUsage: "MOUNTPOINT",
		Description: "The dashboard shows health, capacity, hosts, pools, clients and accounts. It can restore mail from the trash and the backups, " +
			"and set quotas. It also serves a JSON API under /api/v1. 'pillarbox access' creates tokens for both. Run it as root on a host with a mount. It runs in the foreground until Ctrl-C.",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "addr", Value: "127.0.0.1:7490", Usage: "listen on `HOST:PORT`; an address other than loopback needs TLS"},
			&cli.StringFlag{Name: "tls-cert", Usage: "serve HTTPS with the PEM certificate chain in `FILE`"},
			&cli.StringFlag{Name: "tls-key", Usage: "`FILE` with the PEM private key of --tls-cert"},
			&cli.StringFlag{Name: "state-dir", Value: "/var/lib/pillarbox-dashboard", Usage: "`DIR` for the login token, jobs and exports; created if missing"},
			&cli.StringFlag{Name: "token-file", Usage: "`FILE` with the login token (mode 0600); created if missing (default: the file token in --state-dir)"},
			&cli.DurationFlag{Name: "interval", Value: 5 * time.Second, Usage: "`TIME` between readings of the store"},
			&cli.StringFlag{Name: "dovecot-conf", Usage: "configuration `FILE` for doveadm"},
			adminConfFlag(),
		}, logFlags()...),
		Action: withOperands(runDashboard),
	}
}

func adminConfFlag() cli.Flag {
	f := confFlag().(*cli.StringFlag)
	f.Usage = "for a cluster: configuration `DIR` with an admin's credentials, unless the mount has them"
	return f
}

func parseDashboard(c *cli.Context) (dashboard.Options, error) {
	common, err := daemonOptions(c)
	opt := dashboard.Options{
		Point: c.Args().First(), Conf: c.String("conf"), ConfGiven: c.IsSet("conf"), Addr: c.String("addr"), TLSCert: c.String("tls-cert"), TLSKey: c.String("tls-key"),
		StateDir: c.String("state-dir"), TokenFile: c.String("token-file"), Interval: c.Duration("interval"),
		DovecotConf: c.String("dovecot-conf"), Backups: func() (from, keyFile string, _ error) {
			h, err := loadHostSettings()
			if err != nil {
				return "", "", err
			}
			source := defaultBackupsOfPath(c, h)
			return source.from, source.keyFile, nil
		},
		Log: common.Log, Waiter: common.Waiter, Ready: common.Ready,
	}
	if err != nil {
		return opt, err
	}
	return opt, opt.Check()
}

func runDashboard(c *cli.Context, _ []string) error {
	opt, err := parseDashboard(c)
	if err != nil {
		return err
	}
	return daemon.UntilSignal(c.Context, daemon.Common{Log: opt.Log}, func(ctx context.Context) error { return dashboard.Run(ctx, opt) })
}
