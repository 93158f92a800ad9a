package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/cmd/internal/node"
	"pillarbox/cmd/internal/verify"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
)

func verifyCommand() *cli.Command {
	return onStore(&cli.Command{
		Name: "verify", Usage: "check that the data in an external pool is complete and can be decrypted, repair it, or find overwritten files", ArgsUsage: "[POOL]",
		Description: "Reads every body in the pool and requires the key file. With --data, the store must be stopped. If the store " +
			"ships its log to the pool, verify also reads the shipped data as a restore does. With --data, it compares that with the store.\n\n" +
			"With --repair, uploads missing and damaged bodies again from this host's disk cache and from the backups. Files keep their names and " +
			"times, and a cluster can keep serving mail. The command lists the files that remain damaged; another host's cache may have them. " +
			"If the shipped data is damaged, log shipping uploads the store again.\n\n" +
			"With --overwritten and no POOL, lists encrypted files in which an older mount overwrote data after a reload. This needs no " +
			"key file. It cannot find damage in data that has since been merged, packed or copied.\n\n" +
			"Exit codes: 0 no problems, 1 data is missing or damaged, or could not be checked.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "data `DIR` of a stopped single-node store"}, confFlag(), keyFileFlag(), poolFlag(),
			&cli.BoolFlag{Name: "remove", Usage: "with --data: remove orphaned objects that are at least a week old"},
			&cli.BoolFlag{Name: "overwritten", Usage: "list encrypted files that were damaged by a reload of an older mount"},
			&cli.BoolFlag{Name: "repair", Usage: "upload missing and damaged bodies again"},
			&cli.BoolFlag{Name: "salvage-mdbox", Usage: "with --repair: give up the lost parts of mdbox files, and rewrite the files with their intact messages; stop the mounts on all hosts first"},
			&cli.StringFlag{Name: "cache-dir", Usage: "with --repair: a mount's disk cache `DIR`, or off (default: from this host's settings)"},
			&cli.StringFlag{Name: "from", Usage: "with --repair: `LOCATION` of the backups, or off (default: from this host's settings)"},
			formatFlag(),
		},
		Action: func(c *cli.Context) error {
			if !c.Bool("repair") && (c.IsSet("cache-dir") || c.IsSet("from") || c.Bool("salvage-mdbox")) {
				return usageError("--salvage-mdbox, --cache-dir and --from need --repair")
			}
			if c.Bool("overwritten") {
				return runVerifyOverwritten(c)
			}
			args, err := operands(c, "POOL")
			if err != nil {
				return err
			}
			return runVerify(c, args[0])
		},
	})
}

func openData(c *cli.Context, opt node.StoreOptions) (*node.Store, error) {
	return query(c, selector(c), func(s *admin.Store, ctx context.Context) (*node.Store, error) { return s.OpenData(ctx, opt.Stack) })
}

func runVerify(c *cli.Context, name string) (err error) {
	opt, err := storeOptions(c)
	if err != nil {
		return err
	}
	if c.Bool("remove") && opt.Data == "" {
		return usageError("--remove needs a stopped store (--data): in a running store it could delete the body of a file that moves during the scan")
	}
	sources, err := repairSources(c)
	if err != nil {
		return err
	}
	s, err := openData(c, opt)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, s.Close()) }()
	r := verifyResult{Damaged: []verify.Damage{}}
	const step = "reading the bodies"
	progress := startProgress(c.App.ErrWriter, step)
	r.Report, err = verify.Run(c.Context, s, verify.Options{
		Pool: name, KeyFile: opt.Stack.KeyFile, Remove: c.Bool("remove"), Repair: sources, Salvage: c.Bool("salvage-mdbox"),
		Progress: func(n int) { progress.show(step+": "+plural.Count(n, "chunk", "chunks"), 0, 0) },
		Damaged: func(d verify.Damage) {
			if c.String("format") == "json" {
				r.Damaged = append(r.Damaged, d)
			} else {
				fmt.Fprintf(c.App.Writer, "%s%s: at %d: %d bytes: %s\n", when(d.InTrash, "(trash) "), terminal.Quote(d.Path), d.Offset, d.Length, terminal.Escape(d.Error))
			}
		},
	})
	progress.close()
	if err != nil {
		return err
	}
	if err := showText(c, r, verifySummary(r.Report)); err != nil {
		return err
	}
	if s.Local == nil && r.ForHealth != nil {
		if err := selector(c).ReportVerified(c.Context, *r.ForHealth); err != nil {
			warningLog(c).Warn("cannot update the health of this host's mount", "err", err)
		}
	}
	if r.Bad > 0 {
		return failure(exitFailure, "%s missing or damaged in pool %s", plural.Count(r.Bad, "chunk is", "chunks are"), name)
	}
	return r.ShippedErr
}

// repairSources returns nil without --repair.
func repairSources(c *cli.Context) (*verify.Sources, error) {
	if !c.Bool("repair") {
		return nil, nil
	}
	unlessOff := func(flag string) string { return when(c.String(flag) != off, c.String(flag)) }
	s := &verify.Sources{CacheDir: unlessOff("cache-dir"), Backups: unlessOff("from"), Log: warningLog(c)}
	if s.CacheDir == "" && s.Backups == "" && lacksFlag("cache-dir", "from")(c) {
		return nil, usageError("--repair needs copies of the bodies; give --cache-dir DIR, --from LOCATION or both; " +
			"to repair only the shipped log, give --cache-dir off --from off")
	}
	return s, nil
}

type verifyResult struct {
	*verify.Report
	Damaged []verify.Damage `json:"damaged"`
}

func verifySummary(r *verify.Report) string {
	var w strings.Builder
	for _, s := range r.Salvaged {
		fmt.Fprintf(&w, "%s: saved %s, and kept the damaged file beside it; run 'doveadm force-resync' for its user\n", terminal.Quote(s.Path), plural.Count(s.Messages, "intact message", "intact messages"))
	}
	switch {
	case r.ShippedErr != nil:
		fmt.Fprintln(&w, terminal.Escape(r.ShippedErr.Error()))
	case r.Compared:
		fmt.Fprintf(&w, "shipped: %s the store\n", plural.Count(r.ShippedKeys, "key, which matches", "keys, all match"))
	case r.ShippedReadable:
		fmt.Fprintln(&w, "shipped: a restore can read the metadata and the small messages")
	}
	if r.Repaired != nil {
		fmt.Fprintf(&w, "repaired %s from the disk cache, and %d from backups\n", plural.Count(r.Repaired.FromCache, "chunk", "chunks"), r.Repaired.FromBackups)
	}
	fmt.Fprintf(&w, "%s, %s: %d missing or damaged; %s\n", plural.Count(r.Chunks, "chunk", "chunks"), plural.Count(r.Bytes, "byte", "bytes"), r.Bad, plural.Count(r.Orphans, "orphaned object", "orphaned objects"))
	return w.String()
}
