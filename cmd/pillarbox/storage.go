package main

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/core/tuning"
	"pillarbox/internal/daemon"
	"pillarbox/objstore"
)

const (
	dbDirUsage     = "keep the WAL and the database in this existing `DIR` on a fast device; the first start moves them there"
	osdMemoryUsage = "target `SIZE` of the OSD's memory; the spare part caches its database (default: 384MiB plus the database's indexes)"
)

func osdCommand() *cli.Command {
	return &cli.Command{
		Name:  "osd",
		Usage: "run an object storage daemon (OSD) in the foreground, or manage OSDs",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "data `DIR` on the OSD's disk; created if missing"},
			&cli.StringFlag{Name: "db-dir", Usage: dbDirUsage},
			&cli.StringFlag{Name: "memory", Usage: osdMemoryUsage},
			&cli.StringFlag{Name: "addr", Usage: "`HOST:PORT` that the OSD listens on; must be reachable from other hosts"},
			&cli.StringFlag{Name: "token", Usage: "one-time join `TOKEN` for the first start", EnvVars: []string{"PILLARBOX_TOKEN"}},
			tokenFileFlag(),
			&cli.StringFlag{Name: "host", Usage: "host `NAME` for failure domains (default: the system's host name)"},
			&cli.StringFlag{Name: "rack", Usage: "`NAME` of the rack"},
			&cli.StringFlag{Name: "class", Usage: "device `CLASS` for an OSD that has none yet: ssd or hdd"},
			&cli.Float64Flag{Name: "weight", Usage: "relative `WEIGHT` for data placement (default: the disk size in TiB)"},
			&cli.BoolFlag{Name: "witness", Usage: "join as the witness of two servers, which holds only metadata and recent small bodies"},
			&cli.DurationFlag{Name: "leftover-after", Value: time.Hour, Usage: "remove a dead client's orphaned chunks this `TIME` after scrub finds them"},
			&cli.IntSliceFlag{Name: "lost", Usage: "force placement groups that lost quorum to continue without these OSD `IDS`. May lose acknowledged writes. Remove the OSDs with 'osd rm' first"},
			&cli.BoolFlag{Name: "restored", Usage: "accept a directory restored from a backup; use for one start, only if no newer copy exists. May lose acknowledged writes"},
			&cli.BoolFlag{Name: "db-lost", Usage: "recover the metadata from other OSDs after the device of --db-dir was lost or rolled back; use for one start"},
			metricsFlag(),
			metricsConfigFlag(),
			pprofFlag(),
		}, logFlags()...),
		Subcommands: append(osdAdminCommands(), unprivileged("data", osdExportCommand()), unprivileged("data", osdRejoinCommand())),
		Action: noOperands(func(c *cli.Context) error {
			opt, err := parseOSD(c)
			if err != nil {
				return err
			}
			tuning.LimitMemory(opt.Memory / 2)
			return daemon.UntilSignal(c.Context, opt.Common, func(ctx context.Context) error { return daemon.RunOSD(ctx, opt) })
		}),
	}
}

func parseOSD(c *cli.Context) (opt daemon.OSDOptions, _ error) {
	if c.String("data") == "" {
		return opt, usageError("pillarbox osd needs --data DIR")
	}
	common, err := daemonOptions(c)
	if err != nil {
		return opt, err
	}
	opt = daemon.OSDOptions{
		Common: common, Dir: c.String("data"), Addr: c.String("addr"), DBDir: c.String("db-dir"), DBLost: c.Bool("db-lost"),
		Token: joinToken(c), Host: c.String("host"), Rack: c.String("rack"), Weight: c.Float64("weight"), Witness: c.Bool("witness"),
		LeftoverAfter: c.Duration("leftover-after"), Lost: c.IntSlice("lost"), Restored: c.Bool("restored"),
	}
	if c.IsSet("class") {
		if opt.Class, err = objstore.ParseDeviceClass(c.String("class")); err != nil {
			return opt, usageError("--class %q: must be ssd or hdd", c.String("class"))
		}
	}
	if opt.LeftoverAfter < time.Second {
		return opt, usageError("--leftover-after %v: must be at least 1s", opt.LeftoverAfter)
	}
	opt.Memory, err = parseOSDMemory("memory", c.String("memory"))
	return opt, err
}
