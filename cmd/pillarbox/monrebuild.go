package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/daemon"
	"pillarbox/internal/ops/monrebuild"
)

func osdExportCommand() *cli.Command {
	return &cli.Command{
		Name: "export", Usage: "print a stopped OSD's report for 'pillarbox mon rebuild', as JSON",
		Description: "The report has the OSD's last cluster map and its highest session ID, and no secrets. The command does not change the OSD.",
		Flags:       []cli.Flag{&cli.StringFlag{Name: "data", Usage: "the OSD's data `DIR`"}},
		Before:      needs("data"),
		Action: noOperands(func(c *cli.Context) error {
			defer interruptible(c)()
			report, err := daemon.ExportOSD(c.Context, c.String("data"), warningLog(c))
			if err != nil {
				return err
			}
			return json.NewEncoder(c.App.Writer).Encode(report)
		}),
	}
}

func osdRejoinCommand() *cli.Command {
	return &cli.Command{
		Name: "rejoin", Usage: "give a stopped OSD new credentials after 'pillarbox mon rebuild'", ArgsUsage: "[TOKEN]",
		Description: "The OSD keeps its ID and data, and from now on trusts only the certificate authority of the token. " +
			"Create the token with 'pillarbox token create osd'. If TOKEN is omitted, it is read from standard input.",
		Flags:  []cli.Flag{&cli.StringFlag{Name: "data", Usage: "the OSD's data `DIR`"}, formatFlag()},
		Before: needs("data"),
		Action: func(c *cli.Context) error {
			token, err := tokenArg(c)
			if err != nil {
				return err
			}
			defer interruptible(c)()
			conf, err := daemon.RejoinOSD(c.Context, c.String("data"), token, warningLog(c))
			if err != nil {
				return err
			}
			joined := struct {
				FSID string   `json:"fsid"`
				OSD  int      `json:"osd"`
				Mons []string `json:"mons"`
			}{conf.FSID, *conf.OSD, conf.Mons}
			return showf(c, joined, "%s has rejoined cluster %s. Start it with: pillarbox osd --data %s\n", conf.Name, conf.FSID, shellQuote(c.String("data")))
		},
	}
}

func monRebuildCommand() *cli.Command {
	return &cli.Command{
		Name: "rebuild", Usage: "create a monitor and a new certificate authority from the OSDs", ArgsUsage: "[REPORT...]",
		Description: "Use this if all monitors are lost, or to replace the certificate authority. Each REPORT is a file with the output of " +
			"'pillarbox osd export' for one or more OSDs. Afterwards, every member must join again. For a single-node store " +
			"that has lost its mon directory, give its data directory as --data, and no reports. An interrupted rebuild can be repeated.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "data `DIR` to create for the monitor, or that of a single-node store"},
			&cli.StringFlag{Name: "addr", Usage: "`HOST:PORT` that the monitor listens on"},
			&cli.StringFlag{Name: "peer-addr", Usage: "`HOST:PORT` for traffic between monitors (default: the port after --addr)"},
			&cli.StringFlag{Name: "name", Value: "a", Usage: "`NAME` of the monitor"},
			&cli.StringFlag{Name: "old-monitor", Usage: "copy S3 users, the audit log and other records from the stopped monitor in `DIR`"},
			&cli.StringFlag{Name: "backup", Usage: "take the S3 users from the newest backup or the shipped data in `LOCATION`"},
			&cli.StringFlag{Name: "key-file", Usage: "with --backup: `FILE` with the master keys"},
			&cli.IntFlag{Name: "map-from", DefaultText: "the newest map", Usage: "use the cluster map of the OSD with this `ID`"},
			&cli.BoolFlag{Name: "force", Usage: "continue although OSDs without a report may have a newer cluster map"},
			confFlag(),
			formatFlag(),
		},
		Before: needs("data"),
		Action: func(c *cli.Context) error {
			opt, err := parseMonRebuild(c)
			if err != nil {
				return err
			}
			defer interruptible(c)()
			r, err := daemon.RebuildMonitor(c.Context, opt)
			if err != nil {
				return err
			}
			return showText(c, r, monRebuiltText(opt, r))
		},
	}
}

func parseMonRebuild(c *cli.Context) (daemon.RebuildOptions, error) {
	opt := daemon.RebuildOptions{
		InitOptions: daemon.InitOptions{
			Dir: c.String("data"), AdminDir: c.String("conf"), Name: c.String("name"), Addr: c.String("addr"), PeerAddr: c.String("peer-addr"), Log: warningLog(c),
		},
		Force: c.Bool("force"), OldMonitor: c.String("old-monitor"), Backup: c.String("backup"), KeyFile: c.String("key-file"),
	}
	if c.IsSet("map-from") {
		opt.MapFrom = new(c.Int("map-from"))
	}
	switch clusterFlags := []string{"addr", "peer-addr", "name", "old-monitor", "map-from", "force"}; {
	case (opt.Backup == "") != (opt.KeyFile == ""):
		return opt, usageError("--backup LOCATION and --key-file FILE must be used together")
	case opt.Backup != "" && opt.OldMonitor != "":
		return opt, usageError("--backup cannot be combined with --old-monitor, which has the S3 users")
	case opt.IsSingleNode() && (c.Args().Present() || slices.ContainsFunc(clusterFlags, c.IsSet)):
		return opt, usageError("%s holds a single-node store, which takes no reports and none of --%s", opt.Dir, strings.Join(clusterFlags, ", --"))
	case !opt.IsSingleNode() && (!c.Args().Present() || opt.Addr == ""):
		return opt, usageError("%s holds no single-node store; for a cluster, give --addr and the reports from 'pillarbox osd export'", opt.Dir)
	}
	for _, name := range c.Args().Slice() {
		f, err := os.Open(name)
		if err != nil {
			return opt, usageError("read a report: %w", err)
		}
		reports, err := monrebuild.ReadReports(f)
		_ = f.Close() // read-only
		if err != nil {
			return opt, fmt.Errorf("%s: %w", name, err)
		}
		opt.Reports = append(opt.Reports, reports...)
	}
	return opt, nil
}

// lostText says what an item is, and how to replace it.
var lostText = map[monrebuild.Item]string{
	monrebuild.Certificates: "all certificates: every member must join again",
	monrebuild.Tokens:       "unused tokens",
	monrebuild.S3Users:      "S3 users and keys, and access tokens: create them again, the users with the same IDs, or remove the new monitor and rebuild with --backup",
	monrebuild.AuditLog:     "the audit log",
	monrebuild.ClientList:   "the list of clients",
	monrebuild.BackupMaxAge: "the maximum age of backups: set it again with 'pillarbox backup max-age'",
	monrebuild.BackupTimes:  "the time of the last backup and the shipping lag, until their next report",
	monrebuild.MapChanges:   "any later changes of the cluster map: check pools, flags, holds, and the trash and tier rules",
}

func monRebuiltText(opt daemon.RebuildOptions, r *monrebuild.Result) string {
	text := fmt.Sprintf("Rebuilt the monitor of %s from map %d of %s, with %s.\n", terminal.Escape(r.FSID), r.MapEpoch, r.MapFrom, plural.Count(r.S3Users, "S3 user", "S3 users"))
	if len(r.Missing) > 0 {
		text += fmt.Sprintf("OSDs without a report, which can rejoin later: %v\n", r.Missing)
	}
	if len(r.Revoked) > 0 {
		text += "Revoked before, so check before you give them tokens: " + terminal.Escape(strings.Join(r.Revoked, ", ")) + "\n"
	}
	text += "\nNot restored:\n"
	for _, item := range r.Lost {
		text += "  " + lostText[item] + "\n"
	}
	if opt.IsSingleNode() {
		return text + "\nStart the store with the usual options.\n"
	}
	return text + fmt.Sprintf(`
The admin's credentials are in %[1]s.

Next, on this machine:      pillarbox mon --data %[2]s
and then, for each OSD:     pillarbox token create osd --conf %[1]s
on the OSD's machine:       pillarbox osd rejoin --data /DISK TOKEN
for each client:            pillarbox token create client client.NAME --conf %[1]s
on the client's machine:    pillarbox join --replace TOKEN
`, shellQuote(opt.AdminDir), shellQuote(opt.Dir))
}
